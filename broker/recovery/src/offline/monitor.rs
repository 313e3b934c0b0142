//! Background work while replicas are offline: reporting, transferring leadership, and keeping
//! spill logs small.
//!
//! Lives on: every shard. Nothing runs while all replicas are online.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cluster::{CheckpointedEnds, ClusterShard, Peers};
use context::{Images, ShardContext};
use futures_util::future::join_all;
use metadata::{Image, NodeId, OfflineSet, PartitionId, RaftGroupId, replica_of};
use replica::{
    Backlog, Checkpointer, DiskState, LeaderTracker, OfflineLog, Partition, Raft, ReplicaObserver,
    SpillObsolete, Spills,
};
use rpc::PeerId;
use runtime::sync::Notify;
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep, timeout};

use super::announcer::OfflineAnnouncer;

/// The pause between two rounds while a replica is offline.
const INTERVAL: Duration = Duration::from_millis(250);
/// The least pause between two attempts to transfer leadership: a group accepts no writes during
/// one.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The offset before which enough other replicas have checkpointed their segments.
struct StoredByPeers(i64);

impl SpillObsolete for StoredByPeers {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

/// Looks after the offline replicas of a shard.
pub(crate) struct OfflineMonitor {
    /// Notified when a replica goes offline or online.
    changed: Notify,
    announcer: Rc<OfflineAnnouncer>,
    shard: ShardContext,
    images: Images,
    raft: Rc<Raft>,
    backlog: Rc<Backlog>,
    spills: Rc<Spills>,
    disk: Rc<DiskState>,
    checkpointer: Rc<Checkpointer>,
    leadership: Rc<LeaderTracker>,
    peers: Rc<Peers>,
}

impl OfflineMonitor {
    pub(crate) fn new(
        cluster: &ClusterShard,
        announcer: &Rc<OfflineAnnouncer>,
    ) -> Rc<OfflineMonitor> {
        let replicas = &cluster.replicas;
        let part = Rc::new(OfflineMonitor {
            changed: Notify::new(),
            announcer: announcer.clone(),
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            raft: replicas.raft.clone(),
            backlog: replicas.backlog.clone(),
            spills: replicas.spills.clone(),
            disk: replicas.disk.clone(),
            checkpointer: replicas.checkpointer.clone(),
            leadership: replicas.leadership.clone(),
            peers: cluster.peers.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    async fn run_report_loop(self: Rc<Self>) {
        let (mut reported, mut next_transfer) =
            (offline_set(&self.spills.partitions()), Instant::now());
        // Even an empty set: the announcer waits for every shard.
        self.announcer.report(reported.clone());
        let mut trimming: Option<task::Task<()>> = None;
        loop {
            let partitions = self.spills.partitions();
            self.shard.metrics.replicas_offline.set(partitions.len() as u64);
            self.shard
                .metrics
                .spill_bytes
                .set(partitions.iter().filter_map(|it| Some(it.spill()?.summary().bytes)).sum());
            let offline = offline_set(&partitions);
            if offline != reported {
                reported = offline;
                self.announcer.report(reported.clone());
            }
            if partitions.is_empty() {
                trimming = None;
                self.changed.notified().await;
                continue;
            }
            drop(partitions);
            if Instant::now() >= next_transfer && self.transfer_leadership(&reported) {
                next_transfer = Instant::now() + TRANSFER_INTERVAL;
            }
            trimming.get_or_insert_with(|| {
                task::spawn(Class::Background, self.clone().run_trim_loop())
            });
            let _ = timeout(INTERVAL, self.changed.notified()).await;
        }
    }

    /// Transfers groups to voters with fewer offline replicas in them; returns whether there were
    /// any.
    fn transfer_leadership(&self, offline: &OfflineSet) -> bool {
        let image = self.images.current();
        let mut any = false;
        for group in offline.values().copied().collect::<BTreeSet<_>>() {
            if self.leadership.leads_in_image(&image, group)
                && let Some(to) = successor(&image, &self.disk, group)
            {
                any = true;
                match self.raft.transfer_leadership(group, replica_of(to)) {
                    Ok(()) => {
                        tracing::info!(%group, to = to.0, "moving leadership off an offline replica")
                    }
                    Err(error) => tracing::debug!(%group, %error, "leadership transfer failed"),
                }
            }
        }
        any
    }

    /// Drops spilled batches that were deleted, or that other replicas have in checkpointed
    /// segments. A spill log of one segment is kept whole, so that a short outage is repaired
    /// without the network.
    async fn run_trim_loop(self: Rc<Self>) {
        self.checkpointer.wait_checkpoints_pruned().await;
        loop {
            sleep(INTERVAL).await;
            let is_large = |partition: &Rc<Partition>| {
                let spill = partition.spill().map(|spill| spill.summary());
                spill.is_some_and(|spill| spill.bytes > u64::from(spill.segment_bytes))
            };
            let large: Vec<_> = self.spills.partitions().into_iter().filter(is_large).collect();
            let ids: Vec<_> = large.iter().map(|partition| partition.id).collect();
            let stored = self.checkpointed_by_peers(&ids).await;
            for partition in large {
                // A rebuild in progress reads the spill log.
                if let Some(log) = OfflineLog::of(&partition)
                    && partition.log_summary().is_closed
                    && !self.peers.other_replicas(partition.id).is_empty()
                {
                    self.trim(&log, stored.get(&partition.id)).await;
                }
            }
        }
    }

    async fn trim(&self, log: &OfflineLog, proof: Option<&StoredByPeers>) {
        match log.trim_spill(proof.map(|it| it as _)).await {
            Ok(retained) if retained.waits_for_checkpoint => self.backlog.schedule_checkpoint(),
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "failed to trim a spill log; will retry"),
        }
    }

    /// For each partition, the offset below which every responding in-sync replica has checkpointed
    /// its segments. Partitions with too few such replicas are left out.
    async fn checkpointed_by_peers(
        &self,
        partitions: &[PartitionId],
    ) -> BTreeMap<PartitionId, StoredByPeers> {
        let image = self.images.current();
        let mut requests: BTreeMap<PeerId, Vec<PartitionId>> = BTreeMap::new();
        for placement in partitions.iter().filter_map(|id| image.placement_by_id(*id)) {
            for peer in self.peers.other_replicas(placement.id) {
                if placement.in_sync.contains(&NodeId(peer.node)) {
                    requests.entry(peer).or_default().push(placement.id);
                }
            }
        }
        let calls = requests.iter().map(|(peer, ids)| async move {
            self.peers.call_remote(*peer, CheckpointedEnds(ids.clone()), CALL_TIMEOUT).await.ok()
        });
        let mut reported: BTreeMap<PartitionId, Vec<i64>> = BTreeMap::new();
        for (ids, ends) in requests.values().zip(join_all(calls).await) {
            for (id, end) in ids.iter().zip(ends.unwrap_or_default()) {
                reported.entry(*id).or_default().extend(end);
            }
        }
        let stored = |(id, ends): (PartitionId, Vec<i64>)| {
            let end = stored_elsewhere(&ends, image.placement_by_id(id)?.replicas.len())?;
            Some((id, StoredByPeers(end)))
        };
        reported.into_iter().filter_map(stored).collect()
    }
}

impl ReplicaObserver for OfflineMonitor {
    fn hosting_started(self: Rc<Self>) {
        task::spawn(Class::Latency, self.run_report_loop()).detach();
    }

    fn spill_changed(self: Rc<Self>, _: &Partition) {
        self.changed.notify_one();
    }
}

/// The voter that should lead `group` because it has fewer offline replicas in it.
///
/// While there is one, the offline partitions have no leader (`Image::serving_leader`), not even
/// for the deletions that would free space. So a voter without space is better than none.
fn successor(image: &Image, disk: &DiskState, group: RaftGroupId) -> Option<NodeId> {
    let with_space = image.better_leader_among(group, |node| disk.has_space_to_lead(node, group));
    with_space
        .or_else(|| image.better_leader_among(group, |node| !disk.is_full_on(node, group)))
        .or_else(|| image.better_leader_among(group, |_| true))
}

/// Leaves out partitions that are being reassigned to this node: it is not their replica yet.
fn offline_set(partitions: &[Rc<Partition>]) -> OfflineSet {
    let states = partitions.iter().map(|partition| partition.state());
    states.filter(|state| !state.is_adding()).map(|state| (state.id(), state.group())).collect()
}

/// The offset below which a replica may drop its batches, given the `ends` of the other replicas.
/// It may have been part of the majority that committed them, so they must have one without it.
/// With two replicas that is impossible, and the other one suffices.
fn stored_elsewhere(ends: &[i64], replicas: usize) -> Option<i64> {
    let needed = (replicas / 2 + 1).min(replicas.saturating_sub(1));
    ends.iter().copied().min().filter(|_| ends.len() >= needed)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use context::drives::Space;
    use metadata::{LeaderAnnouncement, MetadataRecord};
    use replica::DiskReport;
    use replica::fixture::{TOPIC, on_a_shard};

    use super::*;

    #[test]
    fn an_offline_leader_has_a_successor_while_all_disks_are_full() {
        on_a_shard(|bench| async move {
            let mut image = Image::clone(&bench.shard.images.current());
            let (group, voters) = (RaftGroupId(2), [1, 2, 3].map(NodeId));
            for node in voters {
                let register = MetadataRecord::RegisterNode { node, rack: None, endpoints: vec![] };
                image.apply(&register).unwrap();
            }
            image
                .apply(&MetadataRecord::CreateRaftGroup { group, voters: voters.to_vec() })
                .unwrap();
            let leader = Some(NodeId(1));
            _ = image.note_leader(LeaderAnnouncement {
                group: group.0,
                leader,
                term: 1,
                isr: None,
            });
            image.offline.set(NodeId(1), [(PartitionId { topic: TOPIC, index: 0 }, group)].into());

            let (disk, drives) = (&bench.shard.disk, &bench.shard.shard.node.drives);
            let chosen = |is_full, [second, third]: [DiskReport; 2]| {
                let space = if is_full { Space::Full } else { Space::Ample };
                drives.set_space(&drives.find(None), space);
                disk.record_report(NodeId(2), Arc::new(second.into()));
                disk.record_report(NodeId(3), Arc::new(third.into()));
                successor(&image, disk, group).map(|node| node.0)
            };
            assert_eq!(chosen(true, [DiskReport::Full, DiskReport::Free]), Some(3));
            assert_eq!(chosen(true, [DiskReport::Full, DiskReport::Full]), Some(2));
            assert_eq!(chosen(false, [DiskReport::Full, DiskReport::NearlyFull]), Some(3));
            assert_eq!(chosen(false, [DiskReport::Full; 2]), Some(2), "it serves reads");
        });
    }

    #[test]
    fn a_spill_log_keeps_the_batches_that_no_majority_has_without_it() {
        assert_eq!(stored_elsewhere(&[9], 3), None);
        assert_eq!(stored_elsewhere(&[9, 7], 3), Some(7));
        assert_eq!(stored_elsewhere(&[9, 7], 5), None);
        assert_eq!(stored_elsewhere(&[9, 7, 8], 5), Some(7));
        assert_eq!(stored_elsewhere(&[9], 2), Some(9), "there is no other replica to wait for");
        assert_eq!(stored_elsewhere(&[], 1), None);
    }
}
