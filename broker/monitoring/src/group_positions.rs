//! Reads the groups that a shard coordinates, with their committed offsets.
//!
//! A coordinator may change between two slices, so each step looks up its position by name.

use std::sync::Arc;

use context::snapshot::{GroupStats, PartitionLag};
use group_coordinator::{GroupSummary, GroupType};
use metadata::{PartitionId, Topic};
use runtime::task::yield_if_slice_used;

use crate::MonitorShard;

/// The groups of a shard, before their lag is known.
#[derive(Default)]
pub(crate) struct Groups {
    pub(crate) stats: Vec<GroupStats>,
    pub(crate) positions: Vec<Position>,
    /// The indexes in `stats` of the share groups, whose positions another coordinator has.
    pub(crate) share_groups: Vec<usize>,
}

/// A group's position in one partition.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    /// Its index in [`Groups::stats`], and in the partitions of that group.
    pub(crate) slot: (usize, usize),
    pub(crate) partition: PartitionId,
    pub(crate) offset: i64,
    /// The records after `offset` that a share group has finished.
    pub(crate) completed: i64,
}

impl Groups {
    pub(crate) fn add_position(
        &mut self,
        group: usize,
        (topic, index): (&Topic, i32),
        offset: i64,
        completed: i64,
    ) {
        let exists = usize::try_from(index).is_ok_and(|index| index < topic.partitions.len());
        if !exists || offset < 0 {
            return;
        }
        let partitions = &mut self.stats[group].partitions;
        let (slot, partition) = ((group, partitions.len()), PartitionId { topic: topic.id, index });
        self.positions.push(Position { slot, partition, offset, completed });
        let topic = topic.name.clone();
        partitions.push(PartitionLag { topic, index, committed_offset: offset, lag: None });
    }

    fn add_group(&mut self, summary: GroupSummary) -> usize {
        if summary.group_type == GroupType::Share {
            self.share_groups.push(self.stats.len());
        }
        self.stats.push(GroupStats {
            name: summary.id,
            kind: summary.group_type.name(),
            state: summary.state.name(),
            members: summary.members as u64,
            rebalances: summary.rebalances,
            partitions: Vec::new(),
        });
        self.stats.len() - 1
    }
}

pub(crate) async fn read(shard: &MonitorShard) -> Groups {
    let mut groups = Groups::default();
    for coordinator in shard.groups.partitions() {
        let next = |after: Option<&str>| {
            shard.groups.inspect_partition(coordinator, |it| it.next_group(after)).flatten()
        };
        let mut last: Option<Arc<str>> = None;
        while let Some(summary) = next(last.as_deref()) {
            last = Some(summary.id.clone());
            let group = groups.add_group(summary);
            read_offsets(shard, coordinator, &mut groups, group).await;
            yield_if_slice_used().await;
        }
    }
    groups
}

async fn read_offsets(shard: &MonitorShard, coordinator: i32, groups: &mut Groups, group: usize) {
    let (image, id) = (shard.images.current(), groups.stats[group].name.clone());
    let next = |after: Option<&str>| {
        shard.groups.inspect_partition(coordinator, |it| it.next_topic(&id, after)).flatten()
    };
    let mut last: Option<Arc<str>> = None;
    while let Some(name) = next(last.as_deref()) {
        yield_if_slice_used().await;
        let Some(topic) = image.topic(last.insert(name)) else { continue };
        let offsets = shard.groups.inspect_partition(coordinator, |it| {
            it.committed_offsets(&id, &topic.name, topic.id.0)
        });
        for (index, offset) in offsets.unwrap_or_default() {
            groups.add_position(group, (topic, index), offset, 0);
            yield_if_slice_used().await;
        }
    }
}
