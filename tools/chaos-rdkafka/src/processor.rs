//! A read-process-write loop: each transaction reads one partition at its group's offset, writes a
//! few records and commits the next offset.

use crate::{Done, Job, history};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::{Offset, TopicPartitionList};
use serde_json::{Value, json};
use std::ops::Range;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(100);
const INPUT_MAX: usize = 50;
/// Records written per transaction.
const OUTPUT: u64 = 3;
/// One in this many transactions is aborted.
const ABORT_INTERVAL: u64 = 7;

struct Processor<'a> {
    job: &'a Job,
    process: u64,
    /// The transactional id and the group.
    id: String,
    input: i32,
    consumer: BaseConsumer,
    producer: ThreadedProducer<DefaultProducerContext>,
}

/// After any error a new instance takes over, which fences the old one.
pub fn run(job: &Job, process: u64, input: i32) -> Done {
    let mut numbers = 0..;
    while !job.stopped() {
        let ended = Processor::start(job, process, input).and_then(|processor| {
            numbers
                .by_ref()
                .take_while(|_| !job.stopped())
                .try_for_each(|it| processor.transact(it))
        });
        if let Err(error) = ended {
            eprintln!("processor {process} restarts: {error}");
        }
    }
    Ok(())
}

impl Processor<'_> {
    fn start(job: &Job, process: u64, input: i32) -> KafkaResult<Processor<'_>> {
        let id = format!("processor-{process}");
        let producer: ThreadedProducer<_> = job
            .config()
            .set("transactional.id", &id)
            .set("transaction.timeout.ms", "15000")
            .set("request.timeout.ms", "5000")
            .create()?;
        producer.init_transactions(TIMEOUT)?;
        let consumer: BaseConsumer = job
            .config()
            .set("group.id", &id)
            .set("enable.auto.commit", "false")
            .set("auto.offset.reset", "earliest")
            .set("fetch.wait.max.ms", "100")
            .create()?;
        let processor = Processor { job, process, id, input, consumer, producer };
        processor.rewind()?;
        Ok(processor)
    }

    /// Continues reading at the committed offset.
    fn rewind(&self) -> KafkaResult<()> {
        let mut input = TopicPartitionList::new();
        input.add_partition_offset(&self.job.topic, self.input, Offset::Stored)?;
        self.consumer.unassign()?;
        self.consumer.assign(&input)
    }

    fn transact(&self, number: u64) -> KafkaResult<()> {
        let (job, name) = (self.job, self.job.partition_name(self.input));
        let (mut reads, mut next) = (Vec::new(), None);
        while reads.len() < INPUT_MAX {
            let wait = if reads.is_empty() { POLL } else { Duration::ZERO };
            let Some(Ok(message)) = self.consumer.poll(wait) else { break };
            let value =
                message.payload().and_then(|it| it.first_chunk()).map(|it| u64::from_be_bytes(*it));
            reads.push(json!([name, message.offset(), value]));
            next = Some(message.offset() + 1);
        }
        let first = (self.process << 32) + number * OUTPUT;
        let values = first..first + OUTPUT;
        let send = |value: u64| json!([job.partition_name(job.partition_of(value)), value, null]);
        let committed = next.map(|offset| json!({"committed": [self.id, -1, name, offset]}));
        let more: Value = json!({
            "sends": values.clone().map(send).collect::<Vec<_>>(), "reads": reads,
            "told": Vec::from_iter(committed), "subscribed": true,
        });
        let op = history::begin(self.process, "transaction", history::now(), &more);
        let written = self.write(values, next);
        if written.is_err() || number % ABORT_INTERVAL == 0 {
            op.end("fail", &more);
            written?;
            self.producer.abort_transaction(TIMEOUT)?;
            return self.rewind();
        }
        let committed = self.producer.commit_transaction(TIMEOUT);
        op.end(if committed.is_ok() { "ok" } else { "info" }, &more);
        std::thread::sleep(POLL / 2);
        committed
    }

    fn write(&self, values: Range<u64>, next: Option<i64>) -> KafkaResult<()> {
        self.producer.begin_transaction()?;
        for value in values {
            let payload = self.job.payload(value);
            let record = BaseRecord::<(), [u8]>::to(&self.job.topic).payload(&payload);
            self.producer
                .send(record.partition(self.job.partition_of(value)))
                .map_err(|(error, _)| error)?;
        }
        self.producer.flush(TIMEOUT)?;
        let Some(next) = next else { return Ok(()) };
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(&self.job.topic, self.input, Offset::Offset(next))?;
        let group = self.consumer.group_metadata().ok_or(KafkaError::Canceled)?;
        self.producer.send_offsets_to_transaction(&offsets, &group, TIMEOUT)
    }
}
