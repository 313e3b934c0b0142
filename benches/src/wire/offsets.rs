//! The offsets of a topic's first partitions, from the node that leads them.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};

use super::admin::{Admin, text};

const LATEST: i64 = -1;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const WAIT_LIMIT: Duration = Duration::from_secs(600);

impl Admin {
    /// A partition with an error has the offset -1.
    pub fn offsets(&mut self, topic: &str, partitions: i32, timestamp: i64) -> Result<Vec<i64>> {
        let asked =
            |it| ListOffsetsPartition::default().with_partition_index(it).with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(TopicName(text(topic)));
        let topic = topic.with_partitions((0..partitions).map(asked).collect());
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1));
        let response = self.call(8, &request.with_topics(vec![topic]))?;
        Ok(response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.offset).collect())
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
