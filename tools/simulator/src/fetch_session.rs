//! The client's side of a fetch session (KIP-227), with requests shaped like the Java consumer's.

use crate::shared::{TopicPartition, topic_name};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use protocol::messages::{BrokerId, FetchRequest, FetchResponse};
use std::collections::BTreeMap;

/// The next offset to read in each partition.
pub type Positions = BTreeMap<TopicPartition, i64>;

/// The default value has no session yet, so its next request is a full one.
#[derive(Default)]
pub struct FetchSession {
    id: i32,
    epoch: i32,
    /// The positions that the node has.
    reported: Positions,
}

impl FetchSession {
    /// A request for `wanted` that names only what differs from the last one.
    pub fn request(&mut self, wanted: &Positions) -> FetchRequest {
        let reported = std::mem::replace(&mut self.reported, wanted.clone());
        let mut named: BTreeMap<&str, Vec<FetchPartition>> = BTreeMap::new();
        for (at, offset) in wanted.iter().filter(|(at, offset)| reported.get(*at) != Some(offset)) {
            let partition = FetchPartition::default().with_partition(at.1);
            let partition = partition.with_fetch_offset(*offset).with_partition_max_bytes(1 << 20);
            named.entry(&at.0).or_default().push(partition);
        }
        let topics = named.into_iter().map(|(topic, partitions)| {
            FetchTopic::default().with_topic(topic_name(topic)).with_partitions(partitions)
        });
        let forgotten = reported.keys().filter(|at| !wanted.contains_key(*at)).map(|at| {
            ForgottenTopic::default().with_topic(topic_name(&at.0)).with_partitions(vec![at.1])
        });
        FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(500)
            .with_min_bytes(1)
            .with_max_bytes(50 << 20)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics.collect())
            .with_forgotten_topics_data(forgotten.collect())
    }

    /// Continues the session, or starts again if the node has none.
    pub fn advance(&mut self, response: &FetchResponse) {
        match (response.error_code, response.session_id) {
            (0, id @ 1..) => (self.id, self.epoch) = (id, self.epoch + 1),
            _ => *self = FetchSession::default(),
        }
    }
}
