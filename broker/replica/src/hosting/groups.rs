//! Hosts the Raft groups of a shard: recovers them at boot, and creates those that metadata adds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use context::ShardContext;
use metadata::{Image, METADATA_GROUP, MetadataRecord, RaftGroupId, decode_records, replica_of};
use raft_group::{
    EntryKind, GroupError, Leadership, Membership, RaftIndex, RecoveredGroup, Transport,
};
use runtime::sync::Notify;
use runtime::task::{self, Class};
use runtime::time::timeout;

use crate::apply::applier::Applier;
use crate::apply::extent_replay::{ExtentReplay, UnreadableExtent};
use crate::checkpoint::checkpointer::Checkpointer;
use crate::extents::queue::ExtentQueues;
use crate::handles::raft::Raft;
use crate::leadership::tracker::LeaderTracker;
use crate::startup::recovered_logs::RecoveredLogs;

/// How often, and at what interval, a new group's preferred leader campaigns before it falls back
/// to the election timeout.
const CAMPAIGN_ATTEMPTS_MAX: u32 = 20;
const CAMPAIGN_INTERVAL: Duration = Duration::from_millis(25);

/// The minimum time that a shutdown waits for accepted batches to become durable.
const FLUSH_TIME_MIN: Duration = Duration::from_secs(5);

/// The Raft groups of a shard that are not running, and the end of its commit loop.
#[derive(Default)]
pub(crate) struct HostingState {
    /// Groups found in a WAL that metadata has not named yet.
    recovered: RefCell<BTreeMap<RaftGroupId, RecoveredGroup>>,
    /// Notified when the commit loop has ended cleanly.
    committed: Notify,
}

/// Starts and stops Raft groups.
pub struct GroupHost {
    pub(crate) shard: ShardContext,
    pub(crate) membership: crate::handles::membership::Membership,
    pub(crate) raft: Rc<Raft>,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) recovered: Rc<RecoveredLogs>,
    pub(crate) checkpointer: Rc<Checkpointer>,
    pub(crate) leadership: Rc<LeaderTracker>,
    pub(crate) applier: Rc<Applier>,
    pub(crate) extent_replay: Rc<ExtentReplay>,
    pub(crate) state: HostingState,
}

impl GroupHost {
    /// Starts the commit loop.
    pub fn start(self: &Rc<Self>, transport: impl Transport + 'static) {
        let host = self.clone();
        let commit = async move {
            if let Err(error) = host.raft.run(&*host.applier, transport).await {
                host.shard.node.fail(format!("{error}; nothing after it was acknowledged"));
                runtime::shards::fail_stop("the WAL failed");
            }
            host.state.committed.notify_waiters();
        };
        // Without peers no election depends on this loop. It then waits for the connections that
        // are ready, so that each write carries all their requests.
        let is_clustered = self.shard.node.config.quorum.is_clustered();
        task::spawn(if is_clustered { Class::Control } else { Class::Latency }, commit).detach();
    }

    /// Makes everything accepted durable; the last step of a shutdown. Returns whether
    /// the segments and the checkpoint are durable too.
    pub async fn stop(&self) -> bool {
        let committed = async {
            self.extent_queues.wait_drained(|_| true).await;
            self.raft.stop();
            self.state.committed.notified().await;
        };
        let time_limit = self.shard.node.config.stop_timeout.max(FLUSH_TIME_MIN);
        if timeout(time_limit, committed).await.is_err() {
            self.raft.stop();
            tracing::warn!("WAL writes are stalled (disk full?): abandoning unacknowledged writes");
            return false;
        }
        if !self.checkpointer.is_settled() {
            tracing::info!("stopped before startup completed: the next start replays the WAL");
            return false;
        }
        let done = self.checkpointer.final_checkpoint().await;
        if let Err(error) = &done {
            tracing::warn!(%error, "final checkpoint failed: the next start replays the WAL");
        }
        done.is_ok()
    }

    /// Whether the WAL held a group that has not been started yet.
    pub fn has_recovered(&self, group: RaftGroupId) -> bool {
        self.state.recovered.borrow().contains_key(&group)
    }

    /// Keeps the groups found in a WAL until metadata says which are hosted here.
    ///
    /// # Errors
    /// The only copy of some batches cannot be read. The node must not start.
    pub async fn keep_recovered(
        &self,
        mut groups: Vec<RecoveredGroup>,
    ) -> Result<(), UnreadableExtent> {
        for group in &mut groups {
            self.extent_replay.collect(group).await?;
        }
        let me = replica_of(self.shard.node.node_id());
        groups.iter().for_each(|group| self.recovered.wal_ends.collect(group, me));
        let mut recovered = self.state.recovered.borrow_mut();
        recovered.extend(groups.into_iter().map(|g| (g.raft_group, g)));
        Ok(())
    }

    /// The records after an index in the metadata log recovered from the WAL, committed or not.
    pub fn recovered_metadata(&self, after: u64) -> Vec<(u64, MetadataRecord)> {
        let recovered = self.state.recovered.borrow();
        let entries = recovered.get(&METADATA_GROUP).into_iter().flat_map(RecoveredGroup::entries);
        let payloads =
            entries.filter(|(index, kind, _)| index.0 > after && *kind == EntryKind::Control);
        let records = payloads.flat_map(|(index, _, payload)| {
            decode_records(payload).into_iter().flatten().map(move |record| (index.0, record))
        });
        records.collect()
    }

    /// Recovers or creates a group. Returns whether it is new on this node. `applied` is the last
    /// entry that the caller has restored from a snapshot.
    pub fn bring_up(
        &self,
        group: RaftGroupId,
        first: Membership,
        applied: RaftIndex,
    ) -> Result<bool, GroupError> {
        let recovered = self.state.recovered.borrow_mut().remove(&group);
        let me = replica_of(self.shard.node.node_id());
        let alone = self.shard.node.is_recovering_alone.load(Ordering::Relaxed);
        let first = if alone { Membership::of_voters([me]) } else { first };
        match recovered {
            Some(mut recovered) if alone => {
                recovered.force_sole_voter(me, applied);
                self.raft.add_group(recovered).map(|()| false)
            }
            Some(recovered) => self.raft.add_group(recovered).map(|()| false),
            None => self.raft.create_group(group, first).map(|()| true),
        }
    }

    /// Whether `image` assigns a replica of the data group to this shard.
    pub(crate) fn hosts(&self, image: &Image, group: RaftGroupId) -> bool {
        let view = image.groups.get(&group);
        view.is_some_and(|view| view.shard == self.shard.id && view.voters.contains(&image.node))
    }

    /// Starts those of `groups` that `image` assigns to this shard, and stops the others.
    ///
    /// A cluster node hosts none before it is registered: until then its image may be older than
    /// the one that its data groups required before the restart.
    pub(crate) fn host_groups(
        self: &Rc<Self>,
        image: &Image,
        groups: impl Iterator<Item = RaftGroupId>,
    ) {
        if self.membership.owns_nothing_yet() {
            return;
        }
        // An image from before the restart may be published before the metadata group starts.
        for group in groups.filter(|group| *group != METADATA_GROUP) {
            match (self.hosts(image, group), self.raft.status(group).is_some()) {
                (true, false) => self.start_group(image, group),
                (false, true) => self.stop_group(group),
                (true, true) | (false, false) => {}
            }
        }
    }

    fn start_group(self: &Rc<Self>, image: &Image, group: RaftGroupId) {
        let voters = image.voters(group);
        let members = Membership::of_voters(voters.iter().map(|node| replica_of(*node)));
        if let Some(recovered) = self.state.recovered.borrow_mut().get_mut(&group) {
            self.extent_replay.group_starts(recovered, image);
        }
        match self.bring_up(group, members, RaftIndex(0)) {
            Ok(true) if voters.len() > 1 && image.first_leader(group) == Some(image.node) => {
                let host = self.clone();
                task::spawn(Class::Latency, async move { host.campaign_in_new_group(group).await })
                    .detach();
            }
            Ok(_) => {}
            Err(error) => {
                self.shard.node.fail(format!("failed to start raft group {group}: {error}"));
                runtime::shards::fail_stop("failed to start a raft group");
            }
        }
    }

    fn stop_group(&self, group: RaftGroupId) {
        self.leadership.forget_leadership(group);
        if let Err(error) = self.raft.remove_group(group) {
            tracing::debug!(%group, %error, "failed to remove a raft group");
        }
    }

    /// Marks groups as removed that were deleted while this node was offline: they are in its WAL,
    /// but no shard hosts them. A checkpoint omits them, and the next start would find frames of an
    /// unknown group, so the marks are made durable before any checkpoint.
    pub(crate) async fn remove_deleted_groups(&self) {
        let ended = self.state.recovered.take();
        for group in ended.keys() {
            if let Err(error) = self.raft.forget_copy(*group) {
                tracing::debug!(%group, %error, "failed to mark a deleted raft group as removed");
            }
        }
        if !ended.is_empty() {
            // A WAL failure stops the node.
            let _ = self.raft.all_durable().await;
        }
    }

    /// Makes the preferred leader of a new group campaign until the other voters have created it
    /// too.
    async fn campaign_in_new_group(&self, group: RaftGroupId) {
        for _ in 0..CAMPAIGN_ATTEMPTS_MAX {
            let leader = self.raft.status(group).map(|status| status.leadership.leadership);
            if leader != Some(Leadership::Following(None)) {
                return;
            }
            let _ = self.raft.campaign(group);
            runtime::time::sleep(CAMPAIGN_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::{NodeId, RaftGroupId, replica_of};
    use raft_group::Membership;

    use crate::fixture::on_a_shard_in;

    const GROUP: RaftGroupId = RaftGroupId(2);

    #[test]
    fn a_group_deleted_while_its_node_was_offline_is_recovered_once_and_marked_as_removed() {
        let dir = tempfile::tempdir().unwrap();
        on_a_shard_in(dir.path(), |bench| async move {
            let members = Membership::of_voters([1, 2].map(|node| replica_of(NodeId(node))));
            bench.shard.raft.create_group(GROUP, members).unwrap();
            bench.run_with(bench.shard.raft.all_durable()).await.unwrap();
        });
        on_a_shard_in(dir.path(), |bench| async move {
            assert!(
                bench.shard.group_host.state.recovered.borrow().contains_key(&GROUP),
                "no image names it"
            );
            bench.run_with(bench.shard.group_host.remove_deleted_groups()).await;
        });
        on_a_shard_in(dir.path(), |bench| async move {
            assert!(bench.shard.group_host.state.recovered.borrow().is_empty());
        });
    }
}
