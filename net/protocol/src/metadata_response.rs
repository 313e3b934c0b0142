//! Writes a Metadata response in parts, so that many responses can share the bytes of their topics.

use bytes::{BufMut, Bytes, BytesMut};
use uuid::Uuid;

use crate::messages::MetadataResponse;
use crate::wire::WriteWire;
use crate::{EncodeError, ErrorCode, RequestHeader, encode_response};

/// The value of `topic_authorized_operations` if the request does not ask for them.
pub const OPERATIONS_OMITTED: i32 = i32::MIN;

const INTERNAL_FROM: i16 = 1;
const OFFLINE_REPLICAS_FROM: i16 = 5;
const LEADER_EPOCH_FROM: i16 = 7;
const OPERATIONS_FROM: i16 = 8;
const FLEXIBLE_FROM: i16 = 9;
const TOPIC_IDS_FROM: i16 = 10;
const CLUSTER_OPERATIONS: std::ops::RangeInclusive<i16> = 8..=10;
const ERROR_FROM: i16 = 13;

/// The fields of a topic that precede its partitions.
#[derive(Clone, Copy, Debug)]
pub struct TopicHead<'a> {
    pub error: ErrorCode,
    /// `None` only for a topic that was requested by id.
    pub name: Option<&'a str>,
    pub id: Uuid,
    pub is_internal: bool,
    pub partition_count: usize,
}

/// One partition; `I` iterates over node ids.
#[derive(Clone, Debug)]
pub struct PartitionEntry<I> {
    pub error: ErrorCode,
    pub index: i32,
    pub leader_id: i32,
    pub leader_epoch: i32,
    pub replicas: I,
    pub in_sync: I,
    pub offline: I,
}

/// Writes topics in one version: for each a head, its partitions and a tail.
#[derive(Clone, Copy, Debug)]
pub struct TopicWriter {
    pub version: i16,
}

impl TopicWriter {
    fn is_flexible(self) -> bool {
        self.version >= FLEXIBLE_FROM
    }

    pub fn head(self, out: &mut Vec<u8>, topic: TopicHead<'_>) {
        out.put_i16(topic.error.code());
        out.put_nullable_string(self.is_flexible(), topic.name.map(str::as_bytes));
        if self.version >= TOPIC_IDS_FROM {
            out.put_slice(topic.id.as_bytes());
        }
        if self.version >= INTERNAL_FROM {
            out.put_u8(topic.is_internal.into());
        }
        out.put_array_len(self.is_flexible(), Some(topic.partition_count));
    }

    pub fn partition<I>(self, out: &mut Vec<u8>, partition: PartitionEntry<I>)
    where
        I: ExactSizeIterator<Item = i32>,
    {
        out.put_i16(partition.error.code());
        out.put_i32(partition.index);
        out.put_i32(partition.leader_id);
        if self.version >= LEADER_EPOCH_FROM {
            out.put_i32(partition.leader_epoch);
        }
        let offline = (self.version >= OFFLINE_REPLICAS_FROM).then_some(partition.offline);
        for nodes in [partition.replicas, partition.in_sync].into_iter().chain(offline) {
            out.put_array_len(self.is_flexible(), Some(nodes.len()));
            nodes.for_each(|node| out.put_i32(node));
        }
        out.put_no_tags(self.is_flexible());
    }

    pub fn tail(self, out: &mut Vec<u8>, authorized_operations: i32) {
        if self.version >= OPERATIONS_FROM {
            out.put_i32(authorized_operations);
        }
        out.put_no_tags(self.is_flexible());
    }

    /// The bytes that [`TopicWriter::tail`] writes.
    pub fn tail_len(self) -> usize {
        4 * usize::from(self.version >= OPERATIONS_FROM) + usize::from(self.is_flexible())
    }
}

/// The frame of `response`, which has no topics, with `topic_count` written topics inserted.
pub fn frame_with_topics(
    header: &RequestHeader,
    response: &MetadataResponse,
    topic_count: usize,
    topics: Vec<Bytes>,
) -> Result<Vec<Bytes>, EncodeError> {
    assert!(response.topics.is_empty(), "the topics are passed as bytes");
    let (version, empty) = (header.api_version, encode_response(header, response)?);
    let is_flexible = version >= FLEXIBLE_FROM;
    let tail_len = 4 * usize::from(CLUSTER_OPERATIONS.contains(&version))
        + 2 * usize::from(version >= ERROR_FROM)
        + usize::from(is_flexible);
    let (tail_at, count_len) = (empty.len() - tail_len, if is_flexible { 1 } else { 4 });
    let mut head = BytesMut::from(&empty[..tail_at - count_len]);
    head.put_array_len(is_flexible, Some(topic_count));
    let len = head.len() - 4 + topics.iter().map(Bytes::len).sum::<usize>() + tail_len;
    head[..4].copy_from_slice(&(len as i32).to_be_bytes());
    let parts = [head.freeze()].into_iter().chain(topics).chain([empty.slice(tail_at..)]);
    Ok(parts.filter(|part| !part.is_empty()).collect())
}
