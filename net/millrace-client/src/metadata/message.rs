//! Metadata requests and responses, version 12.

use bytes::BufMut;
use protocol::Uuid;
use protocol::wire::Reader;

use super::topics::{Leader, Partition};
use crate::wire::{Fault, Parsed, ReadFields, WriteFields};
use crate::{Address, ErrorCode};

pub(super) struct TopicEntry<'a> {
    pub code: ErrorCode,
    pub name: &'a [u8],
    pub id: Uuid,
    /// In the order of their numbers.
    pub partitions: Vec<Partition>,
}

pub(crate) fn write_request<'a>(
    out: &mut Vec<u8>,
    topics: impl ExactSizeIterator<Item = &'a str>,
    creates_topics: bool,
) {
    out.count(topics.len());
    for name in topics {
        out.put_slice(Uuid::nil().as_bytes());
        out.text(name);
        out.end();
    }
    out.put_u8(creates_topics.into());
    out.put_u8(0); // include_topic_authorized_operations
    out.end();
}

/// Reads from after the throttle time up to the topics, and returns the cluster id.
pub(crate) fn read_cluster<'a>(
    body: &mut Reader<'a>,
    mut broker: impl FnMut(i32, Address),
) -> Parsed<&'a [u8]> {
    body.structs(|entry| {
        let (id, host, port) = (entry.i32()?, entry.string(true)?, entry.i32()?);
        let _rack = entry.nullable_string(true)?;
        if let Some(address) = Address::advertised(host, port) {
            broker(id, address);
        }
        Ok(())
    })?;
    let cluster_id = body.nullable_string(true)?.unwrap_or_default();
    let _controller = body.i32()?;
    Ok(cluster_id)
}

pub(super) fn read_topics<'a>(body: &mut Reader<'a>) -> Parsed<Vec<TopicEntry<'a>>> {
    let mut topics = Vec::new();
    body.structs(|topic| {
        let (code, name) = (topic.code()?, topic.nullable_string(true)?.unwrap_or_default());
        let (id, _is_internal) = (topic.uuid()?, topic.bool()?);
        let mut numbered = Vec::new();
        topic.structs(|partition| {
            let (_code, number) = (partition.code()?, partition.i32()?);
            let leader = Leader { broker: partition.i32()?, epoch: partition.i32()? };
            numbered.push((number, Partition { leader, replicas: partition.numbers()? }));
            let (_in_sync, _offline) = (partition.numbers()?, partition.numbers()?);
            Ok(())
        })?;
        let _authorized_operations = topic.i32()?;
        numbered.sort_unstable_by_key(|(number, _)| *number);
        if numbered.iter().zip(0..).any(|((number, _), expected)| *number != expected) {
            return Err(Fault::malformed("a topic's partitions are not numbered from 0"));
        }
        let partitions = numbered.into_iter().map(|(_, partition)| partition).collect();
        topics.push(TopicEntry { code, name, id, partitions });
        Ok(())
    })?;
    Ok(topics)
}

/// Reads from after the throttle time, and returns each topic's id, which is nil if it is missing.
pub(crate) fn read_topic_ids(body: &mut Reader<'_>) -> Parsed<Vec<Uuid>> {
    read_cluster(body, |_, _| {})?;
    Ok(read_topics(body)?.iter().map(|topic| topic.id).collect())
}
