//! A member of the share group `g` that fetches partition 0 of the topic `t`.

use client::{Client, Connection, ReadRecord, Start};
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use protocol::messages::share_fetch_response::PartitionData;
use protocol::messages::*;
use protocol::{ErrorCode, Uuid};

use crate::node::eventually;
use crate::node::requests::{alter, known, name, text};

pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
const GROUP_RESOURCE: i8 = 32;

pub struct Consumer {
    pub connection: Connection,
    /// The next request.
    pub request: ShareFetchRequest,
}

impl Consumer {
    pub fn new(mut connection: Connection, member: &str) -> Consumer {
        let topic_id: Uuid = eventually("the topic", || {
            let topics =
                connection.call(&MetadataRequest::default().with_topics(None)).ok()?.topics;
            topics.iter().find(|topic| topic.name == Some(name("t"))).map(|topic| topic.topic_id)
        });
        let request = ShareFetchRequest {
            group_id: Some(text("g")),
            member_id: Some(text(member)),
            max_records: 10,
            batch_size: 10,
            share_acquire_mode: 1,
            topics: vec![FetchTopic { topic_id, partitions: vec![FetchPartition::default()] }],
            ..ShareFetchRequest::default()
        };
        Consumer { connection, request }
    }

    pub fn call(&mut self) -> ShareFetchResponse {
        let response = self.connection.call(&self.request).expect("a response");
        self.request.share_session_epoch += 1;
        self.request.topics[0].partitions[0].acknowledgement_batches.clear();
        response
    }

    /// Fetches once, and waits for at most `wait_ms`.
    pub fn poll(&mut self, wait_ms: i32) -> PartitionData {
        self.request.max_wait_ms = wait_ms;
        let response = self.call();
        assert_eq!(known(response.error_code), ErrorCode::None);
        response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default()
    }

    /// Waits for records. Returns the first offset, last offset and delivery count of each range.
    pub fn acquire(&mut self) -> Vec<(i64, i64, i16)> {
        let data =
            eventually("records", || Some(self.poll(5_000)).filter(|it| !it.records.0.is_empty()));
        let ranges = data.acquired_records.iter();
        ranges.map(|it| (it.first_offset, it.last_offset, it.delivery_count)).collect()
    }

    /// Acknowledges ranges with a fetch that acquires nothing.
    pub fn acknowledge(&mut self, ranges: &[(i64, i64, i8)]) -> ErrorCode {
        let batches = ranges.iter().map(|&(first_offset, last_offset, kind)| {
            AcknowledgementBatch { first_offset, last_offset, acknowledge_types: vec![kind] }
        });
        self.request.topics[0].partitions[0].acknowledgement_batches = batches.collect();
        let records_max = std::mem::take(&mut self.request.max_records);
        let code = self.poll(0).acknowledge_error_code;
        self.request.max_records = records_max;
        known(code)
    }
}

/// Joins (epoch 0) or leaves (epoch -1) the group, through any of the nodes.
pub fn heartbeat(nodes: &mut [Connection], member_epoch: i32) {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_member_id(text("m"))
        .with_member_epoch(member_epoch)
        .with_subscribed_topic_names(Some(vec![name("t")]));
    let find = FindCoordinatorRequest::default().with_key(text("g"));
    eventually("a heartbeat", || {
        nodes[0].call_up_to(&find, 3).ok()?;
        nodes.iter_mut().find_map(|node| node.call(&request).ok().filter(|it| it.error_code == 0))
    });
}

pub fn configure(connection: &mut Connection, key: &str, value: &str) {
    assert_eq!(alter(connection, GROUP_RESOURCE, "g", key, Some(value)), ErrorCode::None);
}

/// The start offset and lag of the group's first partition, if it has one.
pub fn position(connection: &mut Connection) -> Option<(i64, i64)> {
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(text("g"));
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let described = connection.call(&request).expect("a response").groups.remove(0);
    described.topics.first().map(|it| (it.partitions[0].start_offset, it.partitions[0].lag))
}

/// Waits for `count` records in the topic `dlq.t`.
pub fn dead_letters(client: &mut Client, count: usize) -> Vec<ReadRecord> {
    eventually("the dead letters", || {
        let records = client.reader("dlq.t", None, Start::Beginning).ok()?.read().ok()?;
        (records.len() >= count).then_some(records)
    })
}

/// The values of a dead letter's headers.
pub fn headers(letter: &ReadRecord) -> String {
    let values = letter.headers.iter().map(|(_, value)| value.as_deref().unwrap_or_default());
    values.map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ")
}
