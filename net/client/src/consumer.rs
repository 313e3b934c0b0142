//! Reads assigned partitions of several topics.
//!
//! Unlike [`crate::Reader`], a poll does not retry: it returns what the reachable leaders have,
//! together with the failure of the others, and the caller decides how long to keep trying.

use crate::client::{Client, name, narrowed, retry};
use crate::error::ClientError;
use crate::fetch::{self, Decoder, WAIT_MS};
use crate::partitions::TopicOffsets;
use crate::reading::{Isolation, ReadRecord, Start};
use protocol::ErrorCode;
use protocol::messages::fetch_request::FetchTopic;
use std::collections::BTreeMap;

/// Leader by partition.
type Leaders = BTreeMap<i32, i32>;

pub struct Consumer {
    client: Client,
    isolation: Isolation,
    /// The next offset of each assigned partition.
    positions: TopicOffsets,
    /// By topic; cleared after a failure, so that the next poll looks the leaders up again.
    leaders: BTreeMap<String, Leaders>,
    decoder: Decoder,
}

/// The result of one poll.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Polled {
    /// By topic; the records of one partition are in offset order.
    pub records: BTreeMap<String, Vec<ReadRecord>>,
    pub repositioned: Vec<Repositioned>,
    /// Why some partitions were not read. A permanent error takes precedence.
    pub failure: Option<ClientError>,
}

/// A position that was outside the log, and was moved to the log's nearest offset.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repositioned {
    pub topic: String,
    pub partition: i32,
    pub from: i64,
    pub to: i64,
}

impl Polled {
    fn fail(&mut self, error: ClientError) {
        if self.failure.as_ref().is_none_or(ClientError::is_transient) {
            self.failure = Some(error);
        }
    }
}

impl Consumer {
    pub fn new(client: Client, isolation: Isolation) -> Self {
        let (positions, leaders) = Default::default();
        Self { client, isolation, positions, leaders, decoder: Decoder::new() }
    }

    pub fn client(&mut self) -> &mut Client {
        &mut self.client
    }

    /// The assigned partitions with their next offsets.
    pub fn positions(&self) -> &TopicOffsets {
        &self.positions
    }

    /// Replaces the assignment.
    pub fn assign(&mut self, positions: TopicOffsets) {
        self.positions = positions;
    }

    /// The current leader of each partition of a topic, or -1. Does not retry.
    pub fn leaders(&mut self, topic: &str) -> Result<&BTreeMap<i32, i32>, ClientError> {
        let found = self.client.look_up(topic, false)?;
        let leaders = self.leaders.entry(topic.to_owned()).or_default();
        *leaders = found.partitions.iter().map(|it| (it.partition_index, it.leader_id.0)).collect();
        Ok(leaders)
    }

    /// The offset at a position in every partition of these topics, or in one partition of each.
    pub fn locate(
        &mut self,
        topics: &[String],
        partition: Option<i32>,
        position: Start,
    ) -> Result<TopicOffsets, ClientError> {
        let mut all = TopicOffsets::new();
        for topic in topics {
            let found = retry(|| self.locate_once(topic, partition, position))?;
            all.extend(found.into_iter().map(|(index, offset)| ((topic.clone(), index), offset)));
        }
        Ok(all)
    }

    /// Returns the next records, waiting at most half a second for any.
    pub fn poll(&mut self) -> Polled {
        let mut polled = Polled::default();
        let mut requests = self.requests(&mut polled);
        // Poll all leaders before waiting on any, so that an idle leader does not delay the others.
        let waits = [0, WAIT_MS / requests.len().max(1) as i32];
        for wait_ms in waits.into_iter().skip(usize::from(requests.len() == 1)) {
            requests.retain(|leader, topics| {
                let fetched = self.fetch(*leader, topics.clone(), wait_ms, &mut polled);
                fetched.map_err(|error| polled.fail(error)).is_ok()
            });
            if !polled.records.is_empty() {
                break;
            }
        }
        if polled.failure.is_some() {
            self.leaders.clear();
        }
        polled
    }

    fn locate_once(
        &mut self,
        topic: &str,
        partition: Option<i32>,
        position: Start,
    ) -> Result<BTreeMap<i32, i64>, ClientError> {
        let found = narrowed(self.client.look_up(topic, false)?, partition)?;
        self.client.offsets_from(&found, position, self.isolation)
    }

    /// The partitions to fetch, by leader.
    fn requests(&mut self, polled: &mut Polled) -> BTreeMap<i32, Vec<FetchTopic>> {
        let mut topics: Vec<&String> = self.positions.keys().map(|(topic, _)| topic).collect();
        topics.dedup();
        topics.retain(|topic| !self.leaders.contains_key(*topic));
        for topic in topics.into_iter().cloned().collect::<Vec<_>>() {
            if let Err(error) = self.leaders(&topic) {
                polled.fail(error);
                return BTreeMap::new();
            }
        }
        let mut requests: BTreeMap<i32, Vec<FetchTopic>> = BTreeMap::new();
        for ((topic, partition), offset) in &self.positions {
            let leader = self.leaders.get(topic).and_then(|leaders| leaders.get(partition));
            let Some(leader) = leader.filter(|leader| **leader >= 0) else {
                polled.fail(ClientError::NoLeader { topic: topic.clone(), partition: *partition });
                continue;
            };
            let (topics, item) =
                (requests.entry(*leader).or_default(), fetch::partition(*partition, *offset));
            match topics.last_mut().filter(|last| last.topic.as_str() == topic) {
                Some(last) => last.partitions.push(item),
                None => topics.push(
                    FetchTopic::default().with_topic(name(topic)).with_partitions(vec![item]),
                ),
            }
        }
        requests
    }

    fn fetch(
        &mut self,
        leader: i32,
        topics: Vec<FetchTopic>,
        wait_ms: i32,
        polled: &mut Polled,
    ) -> Result<(), ClientError> {
        for response in fetch::send(self.client.node(leader)?, topics, self.isolation, wait_ms)? {
            let mut key = (response.topic.to_string(), 0);
            let mut records = Vec::new();
            for found in response.partitions {
                key.1 = found.partition_index;
                let Some(next) = self.positions.get_mut(&key) else { continue };
                let decoded = match self.decoder.decode(&key.0, found, next, &mut records) {
                    Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                        self.reposition(&key, polled)
                    }
                    decoded => decoded,
                };
                decoded.unwrap_or_else(|error| polled.fail(error));
            }
            if !records.is_empty() {
                polled.records.entry(key.0).or_default().append(&mut records);
            }
        }
        Ok(())
    }

    fn reposition(&mut self, key: &(String, i32), polled: &mut Polled) -> Result<(), ClientError> {
        let (from, (topic, partition)) = (self.positions[key], key.clone());
        let found = self.locate_once(&topic, Some(partition), Start::Offset(from))?;
        if let Some(&to) = found.get(&partition).filter(|to| **to != from) {
            self.positions.insert(key.clone(), to);
            polled.repositioned.push(Repositioned { topic, partition, from, to });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Codec, NewRecord, mock_cluster};
    use record::layout;

    #[test]
    fn a_partition_without_a_leader_is_reported_and_does_not_stop_the_others() {
        let (address, cluster) = mock_cluster::start(1, &[1, 1]);
        let mut client = Client::connect(&address).unwrap();
        for partition in [0, 1] {
            let mut writer = client.writer("t", Some(partition), Codec::None).unwrap();
            writer.write(&NewRecord::default()).unwrap();
            writer.flush().unwrap();
        }
        let mut consumer = Consumer::new(client, Isolation::ReadUncommitted);
        consumer.assign([0, 1].map(|index| (("t".to_owned(), index), 0)).into());
        for (leaders, partition, fails) in [([-1, 1], 1, true), ([1, 1], 0, false)] {
            cluster.lock().unwrap().leaders = leaders.to_vec();
            let polled = consumer.poll();
            let read: Vec<i32> = polled.records["t"].iter().map(|it| it.partition).collect();
            assert_eq!((read, polled.failure.is_some()), (vec![partition], fails));
        }
    }

    #[test]
    fn the_records_before_an_invalid_one_in_their_batch_are_returned_once() {
        let mut batch = record::BatchBuilder::new();
        batch.push(0, None, None, &[]).unwrap();
        let second_at = batch.size();
        batch.push(0, None, None, &[]).unwrap();
        let mut batch = batch.finish().unwrap().to_vec();
        batch[second_at] = 0x7e;
        let crc = record::crc32c(&batch[layout::ATTRIBUTES..]);
        batch[layout::CRC..layout::ATTRIBUTES].copy_from_slice(&crc.to_be_bytes());
        let (address, cluster) = mock_cluster::start(1, &[1]);
        cluster.lock().unwrap().logs[0].push(batch.into());
        let client = Client::connect(&address).unwrap();
        let mut consumer = Consumer::new(client, Isolation::ReadUncommitted);
        consumer.assign([(("t".to_owned(), 0), 0)].into());
        for count in [1, 0] {
            let polled = consumer.poll();
            assert_eq!(polled.records.values().flatten().count(), count);
            assert!(matches!(polled.failure, Some(ClientError::Records { .. })));
        }
    }
}
