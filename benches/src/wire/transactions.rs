//! A blocking transactional producer with `transaction.version` 2, as Java's since Kafka 4.0.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{
    EndTxnRequest, FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ProducerId,
    TopicName, TransactionalId,
};
use protocol::produce::{ProducePart, encode_produce_request, read_produce_response};
use protocol::{ApiKey, ErrorCode, StrBytes, Uuid};
use record::{BatchBuilder, ProducerFields};

use super::Admin;

/// The first version of Produce that adds partitions to the transaction.
const PRODUCE_VERSION: i16 = 12;
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(1);

pub struct TransactionalProducer {
    id: TransactionalId,
    topic: String,
    producer_id: ProducerId,
    epoch: i16,
    coordinator: Admin,
    /// A connection to each leader, with its partitions.
    leaders: Vec<(Admin, Vec<i32>)>,
    /// The offset of the last record on the first leader's first partition.
    last_offset: i64,
}

impl TransactionalProducer {
    pub fn init(id: &str, topic: &str, leaders: &BTreeMap<SocketAddr, Vec<i32>>) -> Result<Self> {
        let connect =
            |(address, led): (&SocketAddr, &Vec<i32>)| Ok((Admin::connect(*address)?, led.clone()));
        let mut leaders: Vec<_> = leaders.iter().map(connect).collect::<Result<_>>()?;
        let id = TransactionalId(StrBytes::from_string(id.to_owned()));
        let find = FindCoordinatorRequest::default().with_key_type(1).with_key(id.0.clone());
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(60_000);
        let any = &mut leaders.first_mut().context("the topic has no leader")?.0;
        let (coordinator, response) = retry(|| {
            let found = any.call(3, &find)?;
            if found.error_code != 0 {
                return Ok(Err(found.error_code));
            }
            let mut coordinator =
                Admin::connect(format!("{}:{}", found.host, found.port).parse()?)?;
            let response = coordinator.call(4, &init)?;
            Ok(unless_failed(response.error_code, (coordinator, response)))
        })?;
        let (producer_id, epoch) = (response.producer_id, response.producer_epoch);
        Ok(Self {
            id,
            topic: topic.to_owned(),
            producer_id,
            epoch,
            coordinator,
            leaders,
            last_offset: -1,
        })
    }

    /// Begins a transaction with one record on every partition, in one request per leader.
    pub fn send(&mut self, value: &[u8]) -> Result<()> {
        let producer = ProducerFields {
            producer_id: self.producer_id.0,
            producer_epoch: self.epoch,
            base_sequence: 0,
        };
        let mut batch = BatchBuilder::new().producer(producer).transactional(true);
        batch.push(crate::clock::wall_ms(), None, Some(value), &[])?;
        let batch = bytes::Bytes::copy_from_slice(batch.finish()?);
        let (header, first) =
            (super::header::header(ApiKey::Produce, PRODUCE_VERSION, 1), self.leaders[0].1[0]);
        // A retry repeats all batches; those in the log are recognised as duplicates.
        retry(|| {
            for (leader, partitions) in &mut self.leaders {
                let part = |index: &i32| ProducePart {
                    topic: &self.topic,
                    topic_id: Uuid::nil(),
                    index: *index,
                    records: batch.clone(),
                };
                let parts: Vec<_> = partitions.iter().map(part).collect();
                leader.send(
                    &encode_produce_request(&header, Some(&self.id), -1, 30_000, &parts).concat(),
                )?;
            }
            let mut code = 0;
            for (leader, _) in &mut self.leaders {
                read_produce_response(&leader.receive()?, PRODUCE_VERSION, |result| {
                    code = if code == 0 { result.error_code } else { code };
                    if result.index == first {
                        self.last_offset = result.base_offset;
                    }
                })?;
            }
            Ok(unless_failed(code, ()))
        })
    }

    pub fn commit(&mut self) -> Result<()> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch)
            .with_committed(true);
        let response = retry(|| {
            let response = self.coordinator.call(5, &request)?;
            Ok(unless_failed(response.error_code, response))
        })?;
        (self.producer_id, self.epoch) = (response.producer_id, response.producer_epoch);
        Ok(())
    }

    /// Waits until a `read_committed` fetch returns the last record of one partition.
    pub fn wait_until_visible(&mut self) -> Result<()> {
        let (leader, partitions) = &mut self.leaders[0];
        let partition = FetchPartition::default()
            .with_partition(partitions[0])
            .with_fetch_offset(self.last_offset)
            .with_partition_max_bytes(1 << 20);
        let name = TopicName(StrBytes::from_string(self.topic.clone()));
        let request = FetchRequest::default()
            .with_isolation_level(1)
            .with_max_wait_ms(RETRY_TIMEOUT.as_millis() as i32 / 4)
            .with_min_bytes(1)
            .with_topics(vec![
                FetchTopic::default().with_topic(name).with_partitions(vec![partition]),
            ]);
        let response = leader.call(12, &request)?;
        let found = response.responses.iter().flat_map(|topic| &topic.partitions).next();
        ensure!(
            found.is_some_and(|it| it.last_stable_offset > self.last_offset),
            "a commit stays invisible"
        );
        Ok(())
    }
}

fn unless_failed<T>(code: i16, value: T) -> Result<T, i16> {
    if code == 0 { Ok(value) } else { Err(code) }
}

/// Repeats a request while it returns a retriable error code.
fn retry<T>(mut attempt: impl FnMut() -> Result<Result<T, i16>>) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt()?.map_err(ErrorCode::from_code) {
            Ok(value) => return Ok(value),
            Err(Some(code)) if code.is_retriable() && began.elapsed() < RETRY_TIMEOUT => {
                std::thread::sleep(RETRY_PAUSE);
            }
            Err(code) => bail!("a transactional request failed with {code:?}"),
        }
    }
}
