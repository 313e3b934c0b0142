//! Reads the positions of share groups from their share coordinators, on this node or another.
//!
//! DescribeShareGroupOffsets confirms leadership with a heartbeat round for each group. A metric can
//! do without that, and reads many groups in one call.

use std::collections::BTreeMap;
use std::rc::Rc;

use cluster::{Method, PeerCall};
use context::Sharded;
use futures_util::future::join_all;
use metadata::TopicId;
use rpc::PeerId;
use runtime::task::yield_if_slice_used;
use serde::{Deserialize, Serialize};
use share::ShareStateShard;
use share_coordinator::Summary;

use crate::MonitorShard;
use crate::group_positions::Groups;

const GROUPS_PER_CALL_MAX: usize = 128;

/// Group ids, each with its partition of `__share_group_state`.
#[derive(Serialize, Deserialize)]
pub(crate) struct SharePositions(Vec<(i32, String)>);

impl PeerCall for SharePositions {
    const METHOD: Method = Method::SharePositions;
    /// The positions of each group; none if its coordinator is not loaded on that shard.
    type Response = Vec<Vec<Summary>>;
}

impl SharePositions {
    pub(crate) async fn serve(self, shard: Rc<MonitorShard>) -> Vec<Vec<Summary>> {
        let coordinators = shard.router().service::<ShareStateShard>();
        let mut positions = Vec::new();
        for (index, group_id) in self.0 {
            let summaries = coordinators.inspect_partition(index, |it| it.describe(&group_id));
            positions.push(summaries.unwrap_or_default());
            yield_if_slice_used().await;
        }
        positions
    }
}

/// A group's index in [`Groups::stats`], and its partition of `__share_group_state`.
type Wanted = (usize, i32);

/// Adds the positions of the share groups among `groups`.
pub(crate) async fn read(shard: &MonitorShard, groups: &mut Groups) {
    let coordinators = shard.router().service::<ShareStateShard>();
    let mut wanted = BTreeMap::<PeerId, Vec<Wanted>>::new();
    for &group in &groups.share_groups {
        if let Some(placement) = coordinators.placement_of(&groups.stats[group].name)
            && let Some(leader) = shard.peers.leader_of(&placement)
        {
            wanted.entry(leader).or_default().push((group, placement.id.index));
        }
        yield_if_slice_used().await;
    }
    let calls = wanted.into_iter().map(|(leader, wanted)| read_from(shard, leader, wanted, groups));
    let (found, image) = (join_all(calls).await, shard.images.current());
    for (group, summaries) in found.into_iter().flatten() {
        for Summary { partition, start_offset, delivery_complete_count, .. } in summaries {
            if let Some(topic) = image.topic_by_id(TopicId(partition.topic_id)) {
                let partition = (&**topic, partition.index);
                groups.add_position(group, partition, start_offset, delivery_complete_count);
            }
            yield_if_slice_used().await;
        }
    }
}

async fn read_from(
    shard: &MonitorShard,
    leader: PeerId,
    wanted: Vec<Wanted>,
    groups: &Groups,
) -> Vec<(usize, Vec<Summary>)> {
    let mut found = Vec::new();
    for chunk in wanted.chunks(GROUPS_PER_CALL_MAX) {
        let ids =
            chunk.iter().map(|(group, index)| (*index, groups.stats[*group].name.to_string()));
        let Some(positions) = shard.call(leader, SharePositions(ids.collect())).await else {
            break;
        };
        found.extend(chunk.iter().map(|(group, _)| *group).zip(positions));
        runtime::task::yield_now().await;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_call_keeps_its_bytes() {
        let call = SharePositions(vec![(3, "g".to_owned())]);
        assert_eq!(postcard::to_vec(&call).unwrap(), [1, 6, 1, b'g']);
    }
}
