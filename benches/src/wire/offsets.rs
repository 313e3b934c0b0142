//! ListOffsets, and waiting until consumers can see records.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::ErrorCode;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};

use super::admin::{Admin, text};

pub const LATEST: i64 = -1;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const WAIT_LIMIT: Duration = Duration::from_secs(600);

impl Admin {
    fn list_offsets(
        &mut self,
        topic: &str,
        partitions: Range<i32>,
        timestamp: i64,
    ) -> Result<Vec<ListOffsetsPartitionResponse>> {
        let asked =
            |it| ListOffsetsPartition::default().with_partition_index(it).with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(TopicName(text(topic)));
        let topic = topic.with_partitions(partitions.map(asked).collect());
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1));
        let response = self.call(8, &request.with_topics(vec![topic]))?;
        Ok(response.topics.into_iter().flat_map(|it| it.partitions).collect())
    }

    /// The offsets of a topic's first partitions on this node, with -1 for an error.
    pub fn offsets(&mut self, topic: &str, partitions: i32, timestamp: i64) -> Result<Vec<i64>> {
        Ok(self.list_offsets(topic, 0..partitions, timestamp)?.iter().map(|it| it.offset).collect())
    }

    /// Waits until consumers can see the record at `offset`.
    pub fn wait_until_visible(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
        limit: Duration,
    ) -> Result<()> {
        self.retry_on_leader(topic, partition, limit, |node| {
            let end = node.list_offsets(topic, partition..partition + 1, LATEST)?.pop();
            let end = end.context("the ListOffsets response has no partition")?;
            Ok(match end.error_code {
                0 if end.offset > offset => Ok(()),
                0 => Err(ErrorCode::OffsetNotAvailable as i16),
                error => Err(error),
            })
        })
        .with_context(|| format!("the record at offset {offset} is not visible"))
    }

    /// Waits until consumers can see at least `records`, and returns how many they can see.
    pub fn wait_for_records(&mut self, topic: &str, partitions: i32, records: i64) -> Result<i64> {
        let began = Instant::now();
        loop {
            let ends = self.offsets(topic, partitions, LATEST)?;
            let visible: i64 = ends.into_iter().map(|end| end.max(0)).sum();
            if visible >= records {
                return Ok(visible);
            }
            ensure!(began.elapsed() < WAIT_LIMIT, "{topic} has {visible} of {records} records");
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
