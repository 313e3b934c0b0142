//! Commits synced offsets on the node that coordinates their groups.
//!
//! Lives on: the metadata shard. Calls are served one at a time and carry a stamp, so a delayed call
//! cannot overwrite the offsets of a later one, such as the last before a promotion. The call
//! crosses nodes as postcard, so its fields keep their order.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use cluster::{Method, PeerCall};
use context::excerpt;
use futures_util::future::join_all;
use group_coordinator::{
    CommittedOffset, GroupError, OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic,
    OffsetFetchRequest, Request, Response,
};
use metadata::{Image, TopicId};
use runtime::sync::Semaphore;
use serde::{Deserialize, Serialize};

use super::topic_changes::mirroring;
use crate::LinkShard;
use crate::settings::REVERSED;
use crate::source::GroupOffset;

/// Orders the readings of the source: the metadata index of the syncing node, and its count.
pub(super) type Stamp = (u64, u64);

/// The source's leader epochs mean nothing here.
const NO_EPOCH: i32 = -1;

pub(crate) struct OffsetWriter {
    lock: Semaphore,
    /// The latest stamp of each link.
    stamps: RefCell<BTreeMap<String, Stamp>>,
    readings: Cell<u64>,
}

impl OffsetWriter {
    /// The count for the stamp of a reading that this node begins.
    pub(super) fn next_reading(&self) -> u64 {
        self.readings.replace(self.readings.get() + 1)
    }
}

impl Default for OffsetWriter {
    fn default() -> OffsetWriter {
        OffsetWriter { lock: Semaphore::new(1), stamps: RefCell::default(), readings: Cell::new(0) }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct CommitCall {
    pub(super) link: String,
    pub(super) stamp: Stamp,
    pub(super) groups: Vec<(String, Vec<GroupOffset>)>,
}

impl PeerCall for CommitCall {
    const METHOD: Method = Method::LinkCommit;
    /// A sentence for each group that failed.
    type Response = Vec<String>;
}

impl CommitCall {
    pub(crate) async fn serve(self, shard: Rc<LinkShard>) -> Vec<String> {
        let _lock = shard.offset_writer.lock.acquire(1).await;
        {
            let (image, mut stamps) =
                (shard.images.current(), shard.offset_writer.stamps.borrow_mut());
            stamps.retain(|link, _| image.links.get(link).is_some());
            let latest = stamps.entry(self.link).or_default();
            if self.stamp < *latest {
                return vec!["another node has synced group offsets since".to_owned()];
            }
            *latest = self.stamp;
        }
        let results =
            join_all(self.groups.iter().map(|(id, offsets)| write(&shard, id, offsets))).await;
        let failed = self.groups.iter().zip(results).filter_map(|((id, _), result)| {
            Some(match result.err()? {
                GroupError::UnknownMemberId => {
                    format!(
                        "group {} has members in this cluster, so its offsets are not synced",
                        excerpt(id)
                    )
                }
                error => format!("cannot commit the offsets of group {}: {error}", excerpt(id)),
            })
        });
        failed.collect()
    }
}

async fn write(shard: &LinkShard, group: &str, offsets: &[GroupOffset]) -> Result<(), GroupError> {
    let group_id: Arc<str> = group.into();
    let call = async |request| shard.groups.call_coordinator(group, request).await;
    let fetch = OffsetFetchRequest {
        group_id: group_id.clone(),
        require_stable: false,
        member_id: None,
        member_epoch: -1,
        topics: None,
    };
    let Response::OffsetFetch(stored) = call(Request::OffsetFetch(fetch)).await? else {
        return Err(GroupError::UnknownServerError);
    };
    stored.error.map_or(Ok(()), Err)?;
    let mut current = BTreeMap::new();
    for topic in &stored.topics {
        let committed =
            topic.partitions.iter().filter_map(|(index, it)| Some((index, it.as_ref()?)));
        current.extend(committed.map(|(index, it)| ((it.topic_id, *index), it)));
    }
    let current =
        |it: &GroupOffset| current.get(&(it.partition.topic.0, it.partition.index)).copied();
    let image = shard.images.current();
    let replaces = |it: &GroupOffset, had_members| match is_reversed(&image, it.partition.topic) {
        true => current(it).is_none_or(|stored| differs(it, stored)),
        false => replaces(it, current(it), had_members),
    };
    let mut changed: Vec<_> = offsets.iter().filter(|it| replaces(it, false)).collect();
    if changed.iter().any(|it| !replaces(it, true)) {
        let described = call(Request::DescribeGroups(vec![group_id.clone()])).await?;
        let had_members = !matches!(&described, Response::DescribeGroups(groups)
            if groups.iter().all(|it| it.protocol_type.is_empty()));
        changed.retain(|it| replaces(it, had_members));
    }
    let image = shard.images.current();
    let topics =
        changed.chunk_by(|a, b| a.partition.topic == b.partition.topic).filter_map(|of_topic| {
            let (topic, _) = mirroring(&image, of_topic[0].partition.topic)?;
            let partitions = of_topic.iter().map(|it| OffsetCommitPartition {
                partition: it.partition.index,
                offset: it.offset,
                leader_epoch: NO_EPOCH,
                metadata: Some(it.metadata.as_str().into()),
            });
            let (name, topic_id) = (topic.name.clone(), topic.id.0);
            Some(OffsetCommitTopic { name, topic_id, partitions: partitions.collect() })
        });
    let topics: Vec<_> = topics.collect();
    if topics.is_empty() {
        return Ok(());
    }
    let commit = OffsetCommitRequest {
        group_id,
        generation: -1,
        member_id: "".into(),
        instance_id: None,
        retention_time_ms: None,
        supports_member_epochs: true,
        topics,
    };
    let Response::OffsetCommit(results) = call(Request::OffsetCommit(commit)).await? else {
        return Err(GroupError::UnknownServerError);
    };
    let mut errors = results.iter().flat_map(|it| &it.partitions).filter_map(|(_, error)| *error);
    errors.next().map_or(Ok(()), Err)
}

/// On the old site every group has consumed, before the failover. That is no sign that it consumes
/// the mirror, so the source's offset always wins there.
fn is_reversed(image: &Image, topic: TopicId) -> bool {
    let link = image.links.mirror(topic).and_then(|it| image.links.get(&it.link));
    link.is_some_and(|it| it.settings.0.contains_key(REVERSED))
}

fn differs(synced: &GroupOffset, stored: &CommittedOffset) -> bool {
    let metadata = stored.metadata.as_deref().unwrap_or_default();
    synced.offset != stored.offset || synced.metadata != metadata
}

/// Whether a synced offset replaces the stored one. A group that consumes the mirror already is
/// never moved back: it has had members here, or its commit has a leader epoch.
fn replaces(synced: &GroupOffset, stored: Option<&CommittedOffset>, had_members: bool) -> bool {
    let Some(stored) = stored else { return true };
    let is_consumed_here = had_members || stored.leader_epoch != NO_EPOCH;
    synced.offset > stored.offset || (differs(synced, stored) && !is_consumed_here)
}

#[cfg(test)]
mod tests {
    use metadata::PartitionId;

    use super::*;

    fn at(offset: i64) -> GroupOffset {
        let partition = PartitionId { topic: TopicId([9; 16]), index: 1 };
        GroupOffset { partition, offset, metadata: String::new() }
    }

    #[test]
    fn a_group_that_consumes_the_mirror_only_moves_forward() {
        let moved = |leader_epoch, had_members| {
            let stored = CommittedOffset {
                offset: 5,
                leader_epoch,
                metadata: None,
                commit_timestamp_ms: 0,
                expire_timestamp_ms: None,
                topic_id: [9; 16],
            };
            [4, 5, 6].map(|offset| replaces(&at(offset), Some(&stored), had_members))
        };
        assert_eq!(moved(NO_EPOCH, false), [true, false, true]);
        assert_eq!(moved(NO_EPOCH, true), [false, false, true]);
        assert_eq!(moved(3, false), [false, false, true]);
    }

    #[test]
    fn the_call_keeps_its_bytes() {
        let call =
            CommitCall { link: "l".into(), stamp: (7, 8), groups: vec![("g".into(), vec![at(3)])] };
        let expected = [&b"\x01l\x07\x08\x01\x01g\x01"[..], &[9; 16], &[2, 6, 0]].concat();
        assert_eq!(postcard::to_vec(&call).unwrap(), expected);
    }
}
