//! Reads a topic from a start position, without a consumer group.

use crate::client::{Client, by_leader, name, narrowed, retry};
use crate::error::ClientError;
use crate::fetch::{self, Decoder, WAIT_MS};
use crate::topics::{EARLIEST, LATEST, Offsets};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use std::collections::BTreeMap;

/// Where reading begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Beginning,
    End,
    /// This offset, clamped to each partition's log start and end offsets.
    Offset(i64),
    /// The first record at or after this time, in milliseconds since 1970; the end if there is
    /// none.
    Time(i64),
}

/// Which transactional records a reader gets. The values are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// All of them.
    ReadUncommitted = 0,
    /// Those of committed transactions. The log ends at the oldest open transaction.
    ReadCommitted = 1,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadRecord {
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}

pub struct Reader<'a> {
    client: &'a mut Client,
    /// Lists only the partitions being read, so the others need no leader.
    topic: MetadataResponseTopic,
    /// The next offset of each partition being read.
    next: Offsets,
    isolation: Isolation,
    decoder: Decoder,
}

impl Client {
    /// Reads all partitions of a topic, or one.
    pub fn reader(
        &mut self,
        topic: &str,
        partition: Option<i32>,
        start: Start,
    ) -> Result<Reader<'_>, ClientError> {
        self.isolated_reader(topic, partition, start, Isolation::ReadUncommitted)
    }

    /// Like [`Client::reader`], at an isolation level.
    pub fn isolated_reader(
        &mut self,
        topic: &str,
        partition: Option<i32>,
        start: Start,
        isolation: Isolation,
    ) -> Result<Reader<'_>, ClientError> {
        let (found, next) = retry(|| {
            let found = narrowed(self.look_up(topic, false)?, partition)?;
            let next = self.offsets_from(&found, start, isolation)?;
            Ok((found, next))
        })?;
        Ok(Reader { client: self, topic: found, next, isolation, decoder: Decoder::new() })
    }

    pub(crate) fn offsets_from(
        &mut self,
        topic: &MetadataResponseTopic,
        start: Start,
        isolation: Isolation,
    ) -> Result<Offsets, ClientError> {
        let ends = self.offsets(topic, LATEST, isolation)?;
        let found = match start {
            Start::End => return Ok(ends),
            Start::Beginning | Start::Offset(_) => self.offsets(topic, EARLIEST, isolation)?,
            Start::Time(time) => self.offsets(topic, time, isolation)?,
        };
        let place = |(partition, found): (i32, i64)| {
            let end = ends.get(&partition).copied().unwrap_or(found);
            let place = match start {
                Start::Offset(offset) => offset.min(end).max(found),
                // No record is that recent.
                Start::Time(_) if found < 0 => end,
                _ => found,
            };
            (partition, place)
        };
        Ok(found.into_iter().map(place).collect())
    }
}

impl Reader<'_> {
    /// The next records, waiting at most half a second; empty if there are none yet. Records of one
    /// partition are in offset order. A call that fails moves no position.
    pub fn read(&mut self) -> Result<Vec<ReadRecord>, ClientError> {
        let (mut records, before) = (Vec::new(), self.next.clone());
        retry(|| {
            let read = self.read_once(&mut records);
            self.client.refresh_leaders(&mut self.topic, &read);
            read
        })
        .inspect_err(|_| self.next = before)?;
        Ok(records)
    }

    /// The current end offsets of the partitions.
    pub fn ends(&mut self) -> Result<BTreeMap<i32, i64>, ClientError> {
        retry(|| {
            let ends = self.client.offsets(&self.topic, LATEST, self.isolation);
            self.client.refresh_leaders(&mut self.topic, &ends);
            ends
        })
    }

    /// The number of unread records before these end offsets.
    pub fn lag_to(&self, ends: &BTreeMap<i32, i64>) -> i64 {
        let next = |partition| self.next.get(partition).copied().unwrap_or(i64::MAX);
        ends.iter().map(|(partition, end)| end.saturating_sub(next(partition)).max(0)).sum()
    }

    /// The number of unread records before the current end offsets.
    pub fn lag(&mut self) -> Result<i64, ClientError> {
        let ends = self.ends()?;
        Ok(self.lag_to(&ends))
    }

    /// Appends the available records. After an error, the next call resumes after those appended.
    fn read_once(&mut self, records: &mut Vec<ReadRecord>) -> Result<(), ClientError> {
        let ask = |partition: &MetadataResponsePartition| {
            let index = partition.partition_index;
            fetch::partition(index, self.next.get(&index).copied().unwrap_or(0))
        };
        let leaders = by_leader(&self.topic, ask)?;
        // Poll all leaders before waiting on any, so that an idle leader does not delay the others.
        for wait_ms in [0, WAIT_MS / leaders.len().max(1) as i32] {
            for (leader, partitions) in &leaders {
                self.fetch(*leader, partitions.clone(), wait_ms, records)?;
            }
            if !records.is_empty() {
                break;
            }
        }
        Ok(())
    }

    fn fetch(
        &mut self,
        leader: i32,
        partitions: Vec<FetchPartition>,
        wait_ms: i32,
        records: &mut Vec<ReadRecord>,
    ) -> Result<(), ClientError> {
        let topic = self.topic.name.clone().unwrap_or_default().to_string();
        let topics =
            vec![FetchTopic::default().with_topic(name(&topic)).with_partitions(partitions)];
        let response = fetch::send(self.client.node(leader)?, topics, self.isolation, wait_ms)?;
        for found in response.into_iter().flat_map(|topic| topic.partitions) {
            if let Some(next) = self.next.get_mut(&found.partition_index) {
                self.decoder.decode(&topic, found, next, records)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Codec, NewRecord, mock_cluster};
    use protocol::ApiKey;

    /// A batch for each record, all in partition 0.
    fn write(client: &mut Client, records: usize) {
        let mut writer = client.writer("t", Some(0), Codec::None).unwrap();
        for _ in 0..records {
            writer.write(&NewRecord::default()).unwrap();
            writer.flush().unwrap();
        }
    }

    fn read_all(mut reader: Reader<'_>) -> Vec<i64> {
        let ends = reader.ends().unwrap();
        let mut offsets = Vec::new();
        while reader.lag_to(&ends) > 0 {
            offsets.extend(reader.read().unwrap().iter().map(|record| record.offset));
        }
        offsets
    }

    #[test]
    fn a_reader_whose_connection_is_lost_reads_everything_once() {
        let (address, cluster) = mock_cluster::start(1, &[1]);
        let mut client = Client::connect(&address).unwrap();
        write(&mut client, 3);
        for lost in [ApiKey::ListOffsets, ApiKey::Metadata, ApiKey::Fetch] {
            cluster.lock().unwrap().drops_response = Some(lost);
            let reader = client.reader("t", None, Start::Beginning).unwrap();
            assert_eq!(read_all(reader), [0, 1, 2], "{lost:?}");
        }
    }

    #[test]
    fn a_partition_is_read_while_another_has_no_leader() {
        let (address, _) = mock_cluster::start(1, &[1, -1]);
        let mut client = Client::connect(&address).unwrap();
        write(&mut client, 2);
        let reader = client.reader("t", Some(0), Start::Beginning).unwrap();
        assert_eq!(read_all(reader), [0, 1]);
    }

    #[test]
    fn an_offset_that_a_shorter_partition_lacks_is_its_end() {
        let (address, _) = mock_cluster::start(1, &[1, 1]);
        let mut client = Client::connect(&address).unwrap();
        write(&mut client, 3);
        let reader = client.reader("t", None, Start::Offset(2)).unwrap();
        assert_eq!(reader.next, BTreeMap::from([(0, 2), (1, 0)]));
    }

    #[test]
    fn a_failed_read_skips_no_record() {
        let (address, cluster) = mock_cluster::start(1, &[1, 1]);
        let mut client = Client::connect(&address).unwrap();
        write(&mut client, 1);
        let valid = cluster.lock().unwrap().logs[0][0].clone();
        let mut corrupt = valid.to_vec();
        corrupt[record::layout::RECORDS] ^= 1;
        cluster.lock().unwrap().logs[1] = vec![corrupt.into()];
        let mut reader = client.reader("t", None, Start::Beginning).unwrap();
        assert!(matches!(reader.read(), Err(ClientError::Records { partition: 1, .. })));
        cluster.lock().unwrap().logs[1] = vec![valid];
        let read: Vec<i32> = reader.read().unwrap().iter().map(|it| it.partition).collect();
        assert_eq!(read, [0, 1]);
    }
}
