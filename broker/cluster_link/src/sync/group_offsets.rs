//! Sends the offsets that were read from the source to this cluster's coordinators.
//!
//! An offset beyond the end of its mirror is lowered to that end. Otherwise a consumer would skip
//! the records that are produced there after a forced promotion.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use context::{excerpt, run_to_completion};
use futures_util::future::join_all;
use metadata::{METADATA_SHARD, NodeId};
use rpc::PeerId;
use runtime::task::yield_if_slice_used;

use super::offset_writer::{CommitCall, Stamp};
use crate::source::{GroupOffset, SourceGroup};
use crate::{LinkShard, progress};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// A call is complete once it has this many offsets or groups.
const OFFSETS_PER_CALL: usize = 2048;
const GROUPS_PER_CALL_MAX: usize = 64;

/// The groups of the source at one time.
#[derive(Default)]
pub(super) struct Reading {
    pub stamp: Stamp,
    pub groups: BTreeMap<String, SourceGroup>,
}

/// Commits a reading, and returns a sentence for each part that failed.
pub(super) async fn apply(shard: &LinkShard, link: &str, reading: &Reading) -> Vec<String> {
    if reading.groups.is_empty() {
        return Vec::new();
    }
    let groups = shard.groups.clone();
    if let Err(error) = run_to_completion(async move { groups.ensure_topic().await }).await {
        return vec![format!("cannot store group offsets: {error}")];
    }
    let mut topics = BTreeSet::new();
    for group in reading.groups.values() {
        topics.extend(group.offsets.iter().map(|it| it.partition.topic));
        yield_if_slice_used().await;
    }
    let ends = progress::collect(shard, link, topics.into_iter()).await;
    let mut by_node = BTreeMap::<NodeId, Vec<(String, Vec<GroupOffset>)>>::new();
    let mut problems = Vec::new();
    for (id, group) in &reading.groups {
        let clamped = group.offsets.iter().filter_map(|it| {
            let offset = it.offset.min(ends.get(&it.partition)?.high_watermark);
            Some(GroupOffset { offset, ..it.clone() })
        });
        let (offsets, node) = (clamped.collect::<Vec<_>>(), shard.groups.coordinator_leader(id));
        if node.is_none() || offsets.len() < group.offsets.len() {
            problems
                .push(format!("group {}: its coordinator or a mirror has no leader", excerpt(id)));
        }
        if let Some(node) = node {
            by_node.entry(node).or_default().push((id.clone(), offsets));
        }
        yield_if_slice_used().await;
    }
    let calls =
        by_node.into_iter().map(|(node, groups)| send(shard, link, reading.stamp, node, groups));
    problems.extend(join_all(calls).await.into_iter().flatten());
    problems
}

async fn send(
    shard: &LinkShard,
    link: &str,
    stamp: Stamp,
    node: NodeId,
    mut remaining: Vec<(String, Vec<GroupOffset>)>,
) -> Vec<String> {
    let (to, mut problems) = (PeerId { node: node.0, shard: METADATA_SHARD }, Vec::new());
    while !remaining.is_empty() {
        let (mut groups, mut offsets) = (Vec::new(), 0);
        while offsets < OFFSETS_PER_CALL
            && groups.len() < GROUPS_PER_CALL_MAX
            && let Some(group) = remaining.pop()
        {
            offsets += group.1.len();
            groups.push(group);
        }
        let call = CommitCall { link: link.to_owned(), stamp, groups };
        let Some(failed) = shard.peers.call(to, call, CALL_TIMEOUT).await else {
            problems.push(format!("node {} did not confirm the offsets of its groups", node.0));
            break;
        };
        problems.extend(failed);
        yield_if_slice_used().await;
    }
    problems
}
