//! The producer: fills one batch per partition, sends it with acks=all and waits for the response
//! before sending the next.
//!
//! A batch without a response is retried with the same producer id and sequence, so the broker
//! writes it once. After giving up on a batch, which may or may not be stored, the writer uses a
//! new producer id for that partition.

use crate::client::{Client, check_partition, retry};
use crate::error::ClientError;
use bytes::Bytes;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{InitProducerIdRequest, ProduceResponse};
use protocol::{ApiKey, ErrorCode, Uuid};
use record::{BatchBuilder, Codec, ProducerFields, increment_sequence};
use std::collections::BTreeMap;

/// Below the default max.message.bytes (1 MiB), which bounds a batch, compressed or not.
const BATCH_BYTES: usize = 512 * 1024;
const ACKS_ALL: i16 = -1;
const TIMEOUT_MS: i32 = 30_000;
/// From version 13 on topics are named by id only.
const BY_NAME_MAX: i16 = 12;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Vec<u8>)>,
    pub timestamp_ms: i64,
}

/// A record that borrows its bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct BorrowedRecord<'a> {
    /// Overrides the writer's choice of a partition.
    pub partition: Option<i32>,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// Writes to one topic. Records are sent when a batch is full and at [`Writer::flush`]. Dropping
/// the writer discards unsent records. An error discards the failed batch, which may or may not be
/// stored.
pub struct Writer<'a> {
    client: &'a mut Client,
    topic: MetadataResponseTopic,
    partition: Option<i32>,
    batches: BTreeMap<i32, BatchBuilder>,
    /// The size limit of a batch; only a single larger record exceeds it.
    batch_bytes_max: usize,
    codec: Codec,
    /// The partition for records without a key; changes after each batch.
    sticky: i32,
    /// The producer id and sequence for each partition's next batch. Each partition has its own id,
    /// so that it can be reset independently.
    producers: BTreeMap<i32, ProducerFields>,
    written: u64,
    sends: u64,
}

impl Client {
    /// A writer to one partition, or to all partitions by key. The broker may auto-create the
    /// topic.
    pub fn writer(
        &mut self,
        topic: &str,
        partition: Option<i32>,
        codec: Codec,
    ) -> Result<Writer<'_>, ClientError> {
        let found = self.topic(topic, true)?;
        if let Some(partition) = partition {
            check_partition(&found, partition)?;
        }
        // A user who may write but not describe configs gets the default.
        let configs = self.topic_configs(topic).unwrap_or_default();
        let own = configs.iter().find(|config| config.name == "max.message.bytes");
        let own = own.and_then(|config| config.value.parse().ok()).unwrap_or(BATCH_BYTES);
        Ok(Writer {
            client: self,
            sticky: led_after(&found, -1),
            topic: found,
            partition,
            batches: BTreeMap::new(),
            batch_bytes_max: own.min(BATCH_BYTES),
            codec,
            producers: BTreeMap::new(),
            written: 0,
            sends: 0,
        })
    }
}

/// Requests a producer id, without retries.
fn new_producer(client: &mut Client) -> Result<ProducerFields, ClientError> {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let response = client.any()?.call(&request)?;
    ClientError::check(|| "get a producer id".to_owned(), response.error_code, None)?;
    Ok(ProducerFields {
        producer_id: response.producer_id.0,
        producer_epoch: response.producer_epoch,
        base_sequence: 0,
    })
}

impl Writer<'_> {
    /// Adds a record; sends its partition's batch if it is full.
    pub fn write(&mut self, record: &NewRecord) -> Result<(), ClientError> {
        let headers: Vec<(&[u8], Option<&[u8]>)> = record
            .headers
            .iter()
            .map(|(name, value)| (name.as_bytes(), Some(value.as_slice())))
            .collect();
        self.write_borrowed(&BorrowedRecord {
            partition: None,
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        })
    }

    /// Like [`Self::write`], for a record that may name its partition and have null headers.
    pub fn write_borrowed(&mut self, record: &BorrowedRecord<'_>) -> Result<(), ClientError> {
        let BorrowedRecord { timestamp_ms: time, key, value, headers, .. } = *record;
        let partition = match record.partition {
            Some(partition) => check_partition(&self.topic, partition).map(|()| partition)?,
            None => self.partition_of(key),
        };
        let codec = self.codec;
        let batch =
            self.batches.entry(partition).or_insert_with(|| BatchBuilder::new().codec(codec));
        let bytes = batch.size() + batch.record_size(time, key, value, headers);
        if bytes > self.batch_bytes_max && !batch.is_empty() {
            self.send(partition)?;
            // Start a new batch; a record without a key goes to the next partition.
            return self.write_borrowed(record);
        }
        batch.push(time, key, value, headers)?;
        if bytes >= self.batch_bytes_max {
            self.send(partition)?;
        }
        Ok(())
    }

    /// Sends all pending batches and returns the total number of acknowledged records.
    pub fn flush(&mut self) -> Result<u64, ClientError> {
        let partitions: Vec<i32> = self.batches.keys().copied().collect();
        partitions.into_iter().try_for_each(|partition| self.send(partition))?;
        Ok(self.written)
    }

    /// Connects to all leaders and gets the producer ids, so that the first batches do not wait.
    pub fn prepare(&mut self) -> Result<(), ClientError> {
        for partition in &self.topic.partitions {
            let producer = retry(|| {
                self.client.node(partition.leader_id.0)?;
                new_producer(self.client)
            })?;
            self.producers.entry(partition.partition_index).or_insert(producer);
        }
        Ok(())
    }

    /// The number of partitions that the topic has.
    pub fn partitions(&self) -> usize {
        self.topic.partitions.len()
    }

    /// The number of acknowledged records.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// The number of batches sent, including retries.
    pub fn sends(&self) -> u64 {
        self.sends
    }

    /// As in Kafka: the key's murmur2 hash, or the sticky partition for records without a key.
    fn partition_of(&self, key: Option<&[u8]>) -> i32 {
        let count = self.topic.partitions.len().max(1);
        match (self.partition, key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => record::partition_of_key(key, count as i32),
            (None, None) => self.sticky,
        }
    }

    fn send(&mut self, partition: i32) -> Result<(), ClientError> {
        let Some(mut batch) = self.batches.remove(&partition) else {
            return Ok(());
        };
        // Put back only on acknowledgement: a batch with an unknown outcome must not share its
        // sequence with the next one.
        let mut producer = self.producers.remove(&partition);
        retry(|| {
            let sent = self.send_once(partition, &mut batch, &mut producer);
            self.client.refresh_leaders(&mut self.topic, &sent);
            sent
        })?;
        if let Some(mut producer) = producer {
            let count = batch.len() as i32;
            producer.base_sequence = increment_sequence(producer.base_sequence, count);
            self.producers.insert(partition, producer);
        }
        self.written += batch.len() as u64;
        self.sticky = led_after(&self.topic, self.sticky);
        Ok(())
    }

    fn send_once(
        &mut self,
        partition: i32,
        batch: &mut BatchBuilder,
        producer: &mut Option<ProducerFields>,
    ) -> Result<(), ClientError> {
        let known = match *producer {
            Some(known) => known,
            None => *producer.insert(new_producer(self.client)?),
        };
        batch.set_producer(known);
        let sent = self.request(partition, Bytes::copy_from_slice(batch.finish()?));
        let code = sent.as_ref().err().and_then(ClientError::code);
        // The node lost records acknowledged from memory; only a new producer id can continue.
        if code == Some(ErrorCode::OutOfOrderSequenceNumber) {
            *producer = None;
        }
        sent
    }

    fn request(&mut self, partition: i32, records: Bytes) -> Result<(), ClientError> {
        self.sends += 1;
        let topic = self.topic.name.clone().unwrap_or_default();
        let leader = self.topic.partitions.iter().find(|has| has.partition_index == partition);
        let leader = leader.map(|has| has.leader_id.0).filter(|leader| *leader >= 0);
        let leader =
            leader.ok_or_else(|| ClientError::NoLeader { topic: topic.to_string(), partition })?;
        let connection = self.client.node(leader)?;
        let version = connection.version_up_to(ApiKey::Produce, BY_NAME_MAX)?;
        let header = connection.header(ApiKey::Produce, version);
        let part = protocol::produce::ProducePart {
            topic: &topic,
            topic_id: Uuid::nil(),
            index: partition,
            records,
        };
        let frame =
            protocol::produce::encode_produce_request(&header, None, ACKS_ALL, TIMEOUT_MS, &[part]);
        let response = connection.exchange(&header, &frame)?;
        let (_, response) = protocol::decode_response::<ProduceResponse>(response, version)?;
        let parts = response.responses.iter().filter(|result| result.name == topic);
        parts.flat_map(|result| &result.partition_responses).try_for_each(|result| {
            let what = || format!("write to {}-{partition}", topic.0);
            ClientError::check(what, result.error_code, result.error_message.as_deref())
        })
    }
}

/// The next partition that has a leader, wrapping around; the same partition if none has one.
fn led_after(topic: &MetadataResponseTopic, partition: i32) -> i32 {
    let led = topic.partitions.iter().filter(|has| has.leader_id.0 >= 0);
    let led = led.map(|has| has.partition_index);
    let next = led.clone().filter(|index| *index > partition).min();
    next.or_else(|| led.min()).unwrap_or(partition.max(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mock_cluster;
    use record::BatchHeader;

    fn record(bytes: usize) -> NewRecord {
        NewRecord { value: Some(vec![b'x'; bytes]), ..NewRecord::default() }
    }

    #[test]
    fn a_batch_whose_response_is_lost_is_sent_again_and_written_once() {
        let (address, cluster) = mock_cluster::start(1, &[1]);
        let mut client = Client::connect(&address).unwrap();
        let mut writer = client.writer("t", None, Codec::None).unwrap();
        for written in 1..4 {
            cluster.lock().unwrap().drops_response = Some(ApiKey::Produce);
            writer.write(&record(1)).unwrap();
            assert_eq!(writer.flush().unwrap(), written);
        }
        assert_eq!(writer.sends(), 6);
        assert_eq!(cluster.lock().unwrap().logs[0].len(), 3);
    }

    #[test]
    fn the_writer_switches_to_the_new_leader_when_one_dies() {
        let (addresses, cluster) = mock_cluster::start(2, &[1]);
        let mut client = Client::connect(addresses.split(',').next().unwrap()).unwrap();
        let mut writer = client.writer("t", None, Codec::None).unwrap();
        writer.write(&record(1)).unwrap();
        writer.flush().unwrap();
        {
            let mut cluster = cluster.lock().unwrap();
            cluster.nodes.remove(&1);
            cluster.leaders = vec![2];
        }
        writer.write(&record(1)).unwrap();
        assert_eq!(writer.flush().unwrap(), 2);
    }

    #[test]
    fn writing_continues_after_a_node_lost_records_acknowledged_from_memory() {
        let (address, cluster) = mock_cluster::start(1, &[1]);
        let mut client = Client::connect(&address).unwrap();
        let mut writer = client.writer("t", None, Codec::None).unwrap();
        for written in 1..5 {
            writer.write(&record(1)).unwrap();
            assert_eq!(writer.flush().unwrap(), written);
            if written == 3 {
                cluster.lock().unwrap().logs[0].pop();
            }
        }
        assert_eq!(cluster.lock().unwrap().logs[0].len(), 3);
    }

    #[test]
    fn records_of_mixed_size_make_no_batch_too_large() {
        let (address, cluster) = mock_cluster::start(1, &[1]);
        let mut client = Client::connect(&address).unwrap();
        let mut writer = client.writer("t", None, Codec::None).unwrap();
        for bytes in [400_000, 900_000, 10, 300_000, 300_000, 10] {
            writer.write(&record(bytes)).unwrap();
        }
        assert_eq!(writer.flush().unwrap(), 6);
        let cluster = cluster.lock().unwrap();
        let batches = cluster.logs[0].iter().map(|batch| BatchHeader::parse(batch).unwrap());
        let counts: Vec<i32> = batches.map(|batch| batch.records_count).collect();
        assert_eq!(counts, [1, 1, 2, 2]);
    }

    #[test]
    fn records_without_keys_go_where_there_is_a_leader() {
        let (address, cluster) = mock_cluster::start(1, &[-1, 1, -1, 1]);
        let mut client = Client::connect(&address).unwrap();
        let mut writer = client.writer("t", None, Codec::None).unwrap();
        for _ in 0..3 {
            writer.write(&record(1)).unwrap();
            writer.flush().unwrap();
        }
        let batches = cluster.lock().unwrap().logs.iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(batches, [0, 2, 0, 1]);
    }
}
