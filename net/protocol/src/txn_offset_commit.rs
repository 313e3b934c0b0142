//! TxnOffsetCommit version 6, which identifies topics by id (KIP-1319) and which `kafka-protocol`
//! 0.18 lacks. A request or response keeps all its topic ids in one tagged field that is never
//! encoded as one, because a map per topic would exceed the guard's estimate of memory.
//!
//! The guard has already validated a request's body, so its declared counts are safe to allocate.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use crate::Uuid;
use crate::header::str_bytes;
use crate::wire::{Reader, WireError, WriteWire};

/// First version with topic ids in place of names.
pub const TOPIC_IDS_FROM: i16 = 6;
/// No tag on the wire is negative.
const TOPIC_IDS_TAG: i32 = -1;

/// The `unknown_tagged_fields` of a request or a response.
type Fields = BTreeMap<i32, Bytes>;

/// The id of each topic of a message, followed by nil ids without end.
pub fn topic_ids(fields: &Fields) -> impl Iterator<Item = Uuid> {
    let mut ids = Reader::new(fields.get(&TOPIC_IDS_TAG).map_or(&[][..], |ids| ids));
    std::iter::repeat_with(move || ids.uuid().unwrap_or_default())
}

/// Sets the id of each topic of a message, which then needs at least version [`TOPIC_IDS_FROM`].
pub fn set_topic_ids(fields: &mut Fields, ids: impl IntoIterator<Item = Uuid>) {
    fields.insert(TOPIC_IDS_TAG, ids.into_iter().flat_map(Uuid::into_bytes).collect());
}

/// Unless every topic has an id, a request needs a version with names.
pub(crate) fn version_max(request: &TxnOffsetCommitRequest) -> i16 {
    let id_bytes = request.unknown_tagged_fields.get(&TOPIC_IDS_TAG).map_or(0, Bytes::len);
    if id_bytes < request.topics.len() * size_of::<Uuid>() { TOPIC_IDS_FROM - 1 } else { i16::MAX }
}

pub(crate) fn decode_request(body: &Bytes) -> Result<TxnOffsetCommitRequest, WireError> {
    let string = |s: &[u8]| str_bytes(body.slice_ref(s));
    let mut r = Reader::new(body);
    let mut out = TxnOffsetCommitRequest::default()
        .with_transactional_id(string(r.string(true)?).into())
        .with_group_id(string(r.string(true)?).into())
        .with_producer_id(r.i64()?.into())
        .with_producer_epoch(r.i16()?)
        .with_generation_id(r.i32()?)
        .with_member_id(string(r.string(true)?))
        .with_group_instance_id(r.nullable_string(true)?.map(string));
    out.topics = vec![TxnOffsetCommitRequestTopic::default(); r.array_len(true)?];
    let mut ids = Vec::with_capacity(out.topics.len() * size_of::<Uuid>());
    for topic in &mut out.topics {
        ids.extend(r.uuid()?.into_bytes());
        topic.partitions = vec![TxnOffsetCommitRequestPartition::default(); r.array_len(true)?];
        for partition in &mut topic.partitions {
            partition.partition_index = r.i32()?;
            partition.committed_offset = r.i64()?;
            partition.committed_leader_epoch = r.i32()?;
            partition.committed_metadata = r.nullable_string(true)?.map(string);
            r.skip_tagged_fields()?;
        }
        r.skip_tagged_fields()?;
    }
    r.skip_tagged_fields()?;
    Ok(out.with_unknown_tagged_field(TOPIC_IDS_TAG, ids.into()))
}

pub(crate) fn encode_request(request: &TxnOffsetCommitRequest, out: &mut BytesMut) {
    out.put_string(true, &request.transactional_id);
    out.put_string(true, &request.group_id);
    out.put_i64(request.producer_id.0);
    out.put_i16(request.producer_epoch);
    out.put_i32(request.generation_id);
    out.put_string(true, &request.member_id);
    out.put_nullable_string(true, request.group_instance_id.as_deref().map(str::as_bytes));
    let topics = request.topics.iter().map(|topic| &topic.partitions);
    put_topics(out, &request.unknown_tagged_fields, topics, |out, partition| {
        out.put_i32(partition.partition_index);
        out.put_i64(partition.committed_offset);
        out.put_i32(partition.committed_leader_epoch);
        out.put_nullable_string(true, partition.committed_metadata.as_deref().map(str::as_bytes));
    });
}

pub(crate) fn decode_response(body: &Bytes) -> Result<TxnOffsetCommitResponse, WireError> {
    let mut r = Reader::new(body);
    let mut out = TxnOffsetCommitResponse::default().with_throttle_time_ms(r.i32()?);
    let mut ids = Vec::new();
    for _ in 0..r.array_len(true)? {
        ids.push(r.uuid()?);
        let mut topic = TxnOffsetCommitResponseTopic::default();
        for _ in 0..r.array_len(true)? {
            let result = TxnOffsetCommitResponsePartition::default();
            topic.partitions.push(result.with_partition_index(r.i32()?).with_error_code(r.i16()?));
            r.skip_tagged_fields()?;
        }
        r.skip_tagged_fields()?;
        out.topics.push(topic);
    }
    r.skip_tagged_fields()?;
    set_topic_ids(&mut out.unknown_tagged_fields, ids);
    Ok(out)
}

pub(crate) fn encode_response(response: &TxnOffsetCommitResponse, out: &mut BytesMut) {
    out.put_i32(response.throttle_time_ms);
    let topics = response.topics.iter().map(|topic| &topic.partitions);
    put_topics(out, &response.unknown_tagged_fields, topics, |out, partition| {
        out.put_i32(partition.partition_index);
        out.put_i16(partition.error_code);
    });
}

/// Writes the list of topics with which both messages end.
fn put_topics<'a, P: 'a>(
    out: &mut BytesMut,
    fields: &Fields,
    topics: impl ExactSizeIterator<Item = &'a Vec<P>>,
    put_partition: impl Fn(&mut BytesMut, &P),
) {
    out.put_array_len(true, Some(topics.len()));
    for (partitions, id) in topics.zip(topic_ids(fields)) {
        out.put_slice(id.as_bytes());
        out.put_array_len(true, Some(partitions.len()));
        for partition in partitions {
            put_partition(out, partition);
            out.put_no_tags(true);
        }
        out.put_no_tags(true);
    }
    out.put_no_tags(true);
}
