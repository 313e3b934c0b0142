//! Collects the group offsets and then the partition offsets of the whole cluster, for a manifest.
//!
//! Lives on: every shard responds, and the metadata shard asks. From format version 12 on. A deposed
//! coordinator reports older offsets, which is harmless. A deposed partition leader would report too
//! few records, so leaders confirm their leadership first.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cluster::{Method, PeerCall, Peers};
use context::{Images, ShardContext};
use futures_util::future::join_all;
use groups::{GroupShard, OFFSETS_TOPIC};
use metadata::PartitionId;
use remote_log::{CatalogGroup, Histories, ManifestPartition};
use replica::{Partitions, Raft};
use rpc::PeerId;
use runtime::task::yield_if_needed;
use runtime::time::{timeout, wall_clock_ms};
use serde::{Deserialize, Serialize};

use super::contents::{self, Cursor};
use crate::schedule::Schedule;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);
/// The size of one call's response.
const PAGE_BYTES_MAX: usize = if cfg!(simulation) { 64 } else { 256 << 10 };
const PAGE_PARTITIONS_MAX: usize = if cfg!(simulation) { 4 } else { 4096 };

#[derive(Debug, Serialize, Deserialize)]
struct ManifestGroups {
    coordinator: i32,
    after: Option<Cursor>,
}

impl PeerCall for ManifestGroups {
    const METHOD: Method = Method::ManifestGroups;
    type Response = Option<(Vec<CatalogGroup>, Option<Cursor>)>;
}

impl ManifestGroups {
    async fn serve(self, part: Rc<Census>) -> <Self as PeerCall>::Response {
        let image = part.images.current();
        contents::groups(&image, &part.groups, self.coordinator, self.after, PAGE_BYTES_MAX).await
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct ManifestPartitions(Vec<PartitionId>);

impl PeerCall for ManifestPartitions {
    const METHOD: Method = Method::ManifestPartitions;
    /// The partitions that the shard leads, its time unless its clock is wrong, and their histories.
    type Response = (Vec<(PartitionId, ManifestPartition)>, Option<i64>, Histories);
}

impl ManifestPartitions {
    async fn serve(self, part: Rc<Census>) -> <Self as PeerCall>::Response {
        let hosted = Vec::from_iter(self.0.iter().filter_map(|id| part.partitions.get(*id)));
        let confirm = async |group| {
            let leads = timeout(CONFIRMATION_TIMEOUT, part.raft.confirm_leadership(group)).await;
            leads.is_ok_and(|leads| leads).then_some(group)
        };
        let groups = BTreeSet::from_iter(hosted.iter().map(|it| it.state().group()));
        let confirmed = BTreeSet::from_iter(
            join_all(groups.into_iter().map(confirm)).await.into_iter().flatten(),
        );
        let mut reports = Vec::new();
        for partition in hosted {
            yield_if_needed().await;
            let state = partition.state();
            // The next Raft group of a sealed partition may accept records already.
            if state.leads() && !state.is_sealed() && confirmed.contains(&state.group()) {
                let report =
                    contents::partition(&part.images.current(), &partition, &part.schedule);
                reports.push((partition.id, ManifestPartition { is_confirmed: true, ..report }));
            }
        }
        let histories = Histories(reports.iter().map(|(_, it)| it.history).collect());
        (reports, part.shard.node.clock.now_ms(), histories)
    }
}

/// What the leaders have reported.
pub(super) struct Reports {
    pub groups: BTreeMap<i32, Vec<CatalogGroup>>,
    pub has_all_groups: bool,
    pub partitions: BTreeMap<PartitionId, ManifestPartition>,
    /// No transaction whose offsets are in `groups` has markers with a later timestamp.
    pub time_ms: i64,
}

pub(super) struct Census {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub raft: Rc<Raft>,
    pub peers: Rc<Peers>,
    pub groups: Rc<GroupShard>,
    pub schedule: Rc<Schedule>,
}

impl Census {
    pub fn register_calls(self: &Rc<Self>) {
        self.peers.register(self, ManifestGroups::serve);
        self.peers.register(self, ManifestPartitions::serve);
    }

    pub async fn take(&self) -> Reports {
        let count = self.images.current().topic(OFFSETS_TOPIC).map_or(0, |it| it.partitions.len());
        let groups = join_all((0..count as i32).map(|index| self.groups_of(index))).await;
        let groups = BTreeMap::from_iter(groups.into_iter().flatten());

        // Internal topics are included for the clocks of the transaction coordinators.
        let (image, mut by_leader) = (self.images.current(), BTreeMap::<_, Vec<_>>::new());
        for topic in image.topics() {
            for placement in (0..).map_while(|index| image.placement(topic, index)) {
                if let Some(leader) = self.peers.leader_of(&placement) {
                    by_leader.entry(leader).or_default().push(placement.id);
                }
                yield_if_needed().await;
            }
        }
        let calls = by_leader.iter().flat_map(|(leader, ids): (&PeerId, _)| {
            let pages = ids.chunks(PAGE_PARTITIONS_MAX);
            pages
                .map(|ids| self.peers.call(*leader, ManifestPartitions(ids.to_vec()), CALL_TIMEOUT))
        });
        let responses = join_all(calls).await;
        let (mut partitions, mut time_ms) = (BTreeMap::new(), self.shard.node.clock.now_ms());
        for (mut reports, clock_ms, Histories(histories)) in responses.into_iter().flatten() {
            for ((_, report), history) in reports.iter_mut().zip(histories) {
                report.history = history;
            }
            partitions.extend(reports);
            time_ms = time_ms.max(clock_ms);
            yield_if_needed().await;
        }
        let time_ms = time_ms.unwrap_or_else(wall_clock_ms).max(0);
        Reports { has_all_groups: groups.len() == count, groups, partitions, time_ms }
    }

    async fn groups_of(&self, coordinator: i32) -> Option<(i32, Vec<CatalogGroup>)> {
        let image = self.images.current();
        let leader =
            self.peers.leader_of(&image.placement(image.topic(OFFSETS_TOPIC)?, coordinator)?)?;
        let (mut groups, mut after) = (Vec::new(), None);
        loop {
            let (page, next) = self
                .peers
                .call(leader, ManifestGroups { coordinator, after }, CALL_TIMEOUT)
                .await??;
            groups.extend(page);
            after = next;
            if after.is_none() {
                return Some((coordinator, groups));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster::messages::{decode, encode};
    use metadata::TopicId;

    use super::*;

    #[test]
    fn the_calls_have_the_bytes_of_version_12() {
        let after = Some(("g".to_owned(), "t".to_owned()));
        let page: <ManifestGroups as PeerCall>::Response = Some((Vec::new(), after.clone()));
        assert_eq!(encode(&page), b"\x01\0\x01\x01g\x01t"[..]);
        assert_eq!(encode(&ManifestGroups { coordinator: 1, after }), b"\x02\x01\x01g\x01t"[..]);
        let id = PartitionId { topic: TopicId([b'T'; 16]), index: 1 };
        assert_eq!(encode(&ManifestPartitions(vec![id])), b"\x01TTTTTTTTTTTTTTTT\x02"[..]);
        let released = b"\x01TTTTTTTTTTTTTTTT\x02\0\0\0\0\0\0\x01\x04";
        let mut reports: <ManifestPartitions as PeerCall>::Response = decode(released).unwrap();
        let partitions = vec![(id, ManifestPartition::default())];
        assert_eq!(reports, (partitions, Some(2), Histories::default()));

        reports.2.0.push(Some(remote_log::History { epoch: 1, epoch_max: 2, checksum: Some(3) }));
        assert_eq!(encode(&reports), [&released[..], b"\x01\x01\x02\x04\x01\x03"].concat());
    }
}
