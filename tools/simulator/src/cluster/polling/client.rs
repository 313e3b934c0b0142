//! A session in the terms of a run: its partitions, its values and the errors that its faults explain.

use crate::cluster::routing::Ports;
use crate::cluster::topic_kind::TopicKind;
use crate::cluster::{Cluster, Feature, TopicPartition, tiered};
use crate::session_driver::SessionDriver;
use crate::shared::{RETRY_PAUSE, payload};
use checker::{OpId, OpKind, Outcome};
use millrace_client::{
    Consumer, ConsumerRecord, Error, Event, Isolation, OffsetReset, Options, Producer,
    ProducerRecord, Start, Topic,
};
use protocol::ErrorCode;
use runtime::time::{Instant, wall_clock_ms};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

/// A partition as one session names it.
pub type Handle = millrace_client::TopicPartition;

/// A record that was read, and whose bytes are those of its value.
pub struct Consumed {
    pub at: TopicPartition,
    pub offset: i64,
    pub value: u64,
}

pub struct PollingClient {
    pub cluster: Rc<Cluster>,
    driver: SessionDriver,
    /// Partitions that injected corruption has stopped, and when to resume them.
    stopped: Vec<(Handle, Instant)>,
    /// Of the latest abort. `transact` may return it once.
    abort_cause: Option<Error>,
}

/// Random options. A batch fits into the smallest segment.
pub fn draw_options(cluster: &Cluster) -> Options {
    let ports = Ports::draw(cluster);
    let nodes = cluster.nodes.iter().enumerate();
    let addresses = nodes.map(|(index, it)| SocketAddr::new(it.ip(), ports.of(index)).to_string());
    let mut options = Options::new(Vec::from_iter(addresses).join(","));
    let any = |choices: [u64; 3]| choices[cluster.below(3) as usize];
    let value_bytes = cluster.plan.value_bytes;
    options.suspect_after = Duration::from_millis(any([30, 100, 500]));
    options.request_timeout = Duration::from_millis(any([1_000, 3_000, 10_000]));
    options.delivery_timeout = Duration::from_millis(any([400, 2_000, 30_000]));
    options.transaction_timeout = Duration::from_millis(any([2_000, 5_000, 10_000]));
    options.fetch_wait = Duration::from_millis(any([100, 250, 500]));
    options.batch_bytes_max = any([1, value_bytes, 5 * value_bytes]) as usize;
    options.send_buffer_bytes = any([4_096 + 4 * value_bytes, 1 << 20, 32 << 20]) as usize;
    options.fetch_bytes_max = any([4 * value_bytes, 100_000, 4 << 20]) as usize;
    options.receive_buffer_bytes = any([1, 100_000, 16 << 20]) as usize;
    options.poll_bytes_max = any([1_024, 64 << 10, 1 << 20]) as usize;
    options.session_timeout = Duration::from_millis(any([6_000, 10_000, 45_000]));
    options.offset_reset = OffsetReset::Earliest;
    if cluster.has(Feature::Transactions) || cluster.below(2) == 0 {
        options.isolation = Isolation::ReadCommitted;
    }
    options
}

/// A random time within the next `ms_max` milliseconds.
pub fn within_ms(cluster: &Cluster, ms_max: u64) -> Instant {
    Instant::now() + Duration::from_micros(cluster.below(1_000 * ms_max))
}

/// The broker's error code, if a response caused the error.
pub fn code_of(error: &Error) -> Option<ErrorCode> {
    ErrorCode::from_code(error.code()?.number())
}

/// The offset after the partition's last record that another workload knows to be written.
pub fn acknowledged_end(cluster: &Cluster, at: &TopicPartition) -> i64 {
    let ledger = cluster.ledger.borrow();
    let newest = ledger.get(at).and_then(|written| written.newest_at(Instant::now()));
    newest.map_or(0, |batch| batch.next_offset())
}

/// Adds a value that a session has accepted to `op`.
pub fn record_send(cluster: &Cluster, op: OpId, at: &TopicPartition, value: u64) {
    let partition = cluster.partition_id(at);
    let mut history = cluster.history.borrow_mut();
    history.send(op, partition, value);
    if let Some(key) = TopicKind::of(&at.0).key(value) {
        history.keyed(partition, value, key);
    }
}

/// Adds a poll with one record. The checker lets a process neither skip nor repeat any.
pub fn record_poll(cluster: &Cluster, process: u32, record: &Consumed) {
    let (op, partition) = (cluster.begin(process, OpKind::Poll), cluster.partition_id(&record.at));
    cluster.history.borrow_mut().read(op, partition, record.offset, record.value);
    cluster.end(op, Outcome::Ok);
}

/// See [`PollingClient::send`].
fn send_value(
    cluster: &Cluster,
    producer: &mut Producer<'_>,
    topic: Topic,
    at: &TopicPartition,
    padding: usize,
) -> Option<u64> {
    let (value, padding) = (cluster.value(), vec![0; padding]);
    let bytes = payload(value, cluster.plan.value_bytes);
    let key = TopicKind::of(&at.0).key(value).map(u64::to_be_bytes);
    let header = [(&b"padding"[..], Some(&padding[..]))];
    let record = ProducerRecord::to(topic).partition(at.1).value(&bytes);
    let record = record.token(value).headers(if padding.is_empty() { &[] } else { &header });
    let record = key.as_ref().map_or(record, |key| record.key(key));
    match producer.send(record) {
        Ok(_) => return Some(value),
        Err(Error::BufferFull) => cluster.mark("a polling client's send buffer was full"),
        Err(Error::RecordTooLarge { .. }) if !padding.is_empty() => {}
        Err(Error::MetadataPending) => {}
        // A node may not know a new topic yet.
        Err(error) if code_of(&error) == Some(ErrorCode::UnknownTopicOrPartition) => {}
        Err(error) => {
            cluster.violation(format!("polling client: a send to {at:?} failed: {error}"))
        }
    }
    None
}

/// A record's partition and offset, and its value unless its bytes are wrong.
type Decoded = (Handle, i64, Option<u64>);

fn decode(record: &ConsumerRecord<'_>, value_bytes: u64) -> Decoded {
    let bytes = record.value.unwrap_or_default();
    let value = bytes.first_chunk().map(|number| u64::from_be_bytes(*number));
    (record.partition, record.offset, value.filter(|value| payload(*value, value_bytes) == bytes))
}

impl PollingClient {
    pub fn new(cluster: &Rc<Cluster>, options: Options) -> PollingClient {
        let driver = SessionDriver::new(options).expect("the options are valid");
        PollingClient { cluster: cluster.clone(), driver, stopped: Vec::new(), abort_cause: None }
    }

    pub fn producer(&mut self) -> Producer<'_> {
        self.driver.session.producer(wall_clock_ms())
    }

    pub fn consumer(&mut self) -> Consumer<'_> {
        self.driver.session.consumer()
    }

    pub fn topic(&mut self, name: &str) -> Topic {
        self.driver.session.topic(name).expect("the name is valid")
    }

    pub fn handle(&mut self, at: &TopicPartition) -> Handle {
        self.topic(&at.0).partition(at.1)
    }

    pub fn name(&self, handle: Handle) -> TopicPartition {
        let topic = self.driver.session.cluster().topic_name(handle.topic);
        (topic.expect("the topic is this session's").to_owned(), handle.partition)
    }

    pub fn fail(&self, what: String) {
        self.cluster.violation(format!("polling client: {what}"));
    }

    /// See [`SessionDriver::wait`].
    pub async fn wait(&mut self, limit: Instant) {
        let session = &mut self.driver.session;
        for (handle, _) in self.stopped.extract_if(.., |(_, time)| *time <= Instant::now()) {
            // Fails if the group has taken the partition away.
            _ = session.consumer().resume(handle);
        }
        let limit = self.stopped.iter().map(|(_, time)| *time).fold(limit, Instant::min);
        self.driver.wait(limit).await;
    }

    /// Sends a new value, which is also its token, with a header of `padding` bytes unless that is
    /// 0. Returns the value if the session has accepted it.
    pub fn send(&mut self, at: &TopicPartition, padding: usize) -> Option<u64> {
        let (cluster, topic) = (self.cluster.clone(), self.topic(&at.0));
        send_value(&cluster, &mut self.producer(), topic, at, padding)
    }

    /// Runs [`Producer::transact`], the documented way to process records exactly once, with one new
    /// value to `output` for each record. Returns the records and the accepted values.
    pub fn transact(
        &mut self,
        records_max: usize,
        output: &TopicPartition,
    ) -> (Vec<Consumed>, Vec<u64>) {
        let (topic, mut taken, mut values) = (self.topic(&output.0), Vec::new(), Vec::new());
        let (mut producer, mut consumer) = self.driver.session.split(wall_clock_ms());
        let result = producer.transact(&mut consumer, records_max, |record, producer| {
            taken.push(decode(&record, self.cluster.plan.value_bytes));
            values.extend(send_value(&self.cluster, producer, topic, output, 0));
            Ok::<(), Error>(())
        });
        if let Err(error) = result
            && self.abort_cause.take_if(|cause| *cause == error).is_none()
        {
            self.on_read_error(&error);
        }
        (taken.into_iter().filter_map(|it| self.check(it)).collect(), values)
    }

    pub fn next_record(&mut self) -> Option<Consumed> {
        let value_bytes = self.cluster.plan.value_bytes;
        let decoded = loop {
            match self.consumer().next_record() {
                Ok(record) => break decode(&record?, value_bytes),
                Err(error) => self.on_read_error(&error),
            }
        };
        self.check(decoded)
    }

    fn check(&self, (handle, offset, value): Decoded) -> Option<Consumed> {
        let at = self.name(handle);
        if value.is_none() {
            self.fail(format!("the record of {at:?} at {offset} has wrong bytes"));
        }
        Some(Consumed { at, offset, value: value? })
    }

    fn on_read_error(&mut self, error: &Error) {
        let Error::Stopped { partition, .. } = error else {
            return self.fail(format!("reading failed: {error}"));
        };
        let (cluster, at) = (self.cluster.clone(), self.name(*partition));
        match code_of(error) {
            Some(ErrorCode::OffsetOutOfRange) if cluster.may_be_trimmed(&at) => {
                self.consumer().seek(*partition, Start::Earliest).expect("it is assigned");
            }
            Some(ErrorCode::CorruptMessage)
                if cluster.may_be_corrupt(&at) || tiered::may_corrupt(&cluster, &at) =>
            {
                self.stopped.push((*partition, Instant::now() + RETRY_PAUSE));
            }
            _ => self.fail(format!("{at:?}: {error}")),
        }
    }

    /// The next event other than a notice. A notice that no fault explains is a violation.
    pub fn next_event(&mut self) -> Option<Event> {
        loop {
            match self.driver.session.next_event()? {
                Event::ConnectionFailed { error: Error::Io { .. } | Error::TimedOut, .. } => {}
                Event::PositionReset { partition, cause, .. }
                    if code_of(&cause) == Some(ErrorCode::OffsetOutOfRange)
                        && self.cluster.may_be_trimmed(&self.name(partition)) =>
                {
                    self.cluster.mark("a polling consumer resumed at the log start offset");
                }
                // The nodes that the client reaches may lag behind the topic's creation.
                Event::TopicUnavailable { error, .. }
                    if code_of(&error) == Some(ErrorCode::UnknownTopicOrPartition) => {}
                // Another instance of the processor is the member.
                Event::GroupFailed { error, .. }
                    if code_of(&error) == Some(ErrorCode::UnreleasedInstanceId) => {}
                notice @ (Event::ConnectionFailed { .. }
                | Event::PositionReset { .. }
                | Event::GroupFailed { .. }) => self.fail(format!("{notice:?}")),
                ref event @ Event::TransactionAborted { ref cause, .. } => {
                    self.abort_cause.clone_from(cause);
                    return Some(event.clone());
                }
                event => return Some(event),
            }
        }
    }

    /// For an application that has neither a group nor transactions.
    pub fn expect_no_event(&mut self) {
        while let Some(event) = self.next_event() {
            self.fail(format!("unexpected {event:?}"));
        }
    }
}
