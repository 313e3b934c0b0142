//! Hosts the Raft groups of a shard: recovers them at boot, and creates those that metadata adds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use context::Sharded;
use metadata::{Image, ImageDelta, METADATA_GROUP, MetadataRecord, RaftGroupId, decode_records};
use raft_group::{
    EntryKind, GroupError, Leadership, Membership, RaftIndex, RecoveredGroup, Transport,
};
use runtime::sync::Notify;
use runtime::task::{self, Class};
use runtime::time::timeout;

use crate::apply::Applier;
use crate::shard::ReplicaShard;

/// How often, and at what interval, a new group's preferred leader campaigns before it falls back
/// to the election timeout.
const CAMPAIGN_ATTEMPTS_MAX: u32 = 20;
const CAMPAIGN_INTERVAL: Duration = Duration::from_millis(25);

pub use metadata::replica_of;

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
#[derive(Clone, Copy)]
pub struct GroupHost<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl GroupHost<'_> {
    /// Starts the commit loop and the background tasks that live as long as the shard.
    pub fn start(self, transport: impl Transport + 'static) {
        crate::obsolete_files::supply_proofs(self.shard);
        let shard = self.shard.clone();
        let commit = async move {
            if let Err(error) = shard.raft.run(Applier::new(&shard), transport).await {
                shard.node.fail(format!("{error}; nothing after it was acknowledged"));
                runtime::shards::fail_stop("the WAL failed");
            }
            shard.hosting.committed.notify_waiters();
        };
        // Without peers no election depends on this loop. It then waits for the connections that
        // are ready, so that each write carries all their requests.
        let is_clustered = self.shard.node.config.quorum.is_clustered();
        task::spawn(if is_clustered { Class::Control } else { Class::Latency }, commit).detach();
        self.shard.observers.add(self.shard);
        self.shard.retention().run_retention();
        self.shard.compactor().run_compaction();
        self.shard.transactions().run_gauges();
        crate::scrubber::Scrubber::spawn(self.shard);
    }

    /// Makes everything accepted durable; the last step of a shutdown. Returns whether
    /// the segments and the checkpoint are durable too.
    pub async fn stop(self) -> bool {
        let committed = async {
            self.shard.extent_queues().wait_drained(|_| true).await;
            self.shard.raft.stop();
            self.shard.hosting.committed.notified().await;
        };
        let time_limit = self.shard.node.config.stop_timeout.max(FLUSH_TIME_MIN);
        if timeout(time_limit, committed).await.is_err() {
            self.shard.raft.stop();
            tracing::warn!("WAL writes are stalled (disk full?): abandoning unacknowledged writes");
            return false;
        }
        if !self.shard.checkpointer().is_settled() {
            tracing::info!("stopped before startup completed: the next start replays the WAL");
            return false;
        }
        let done = self.shard.checkpointer().final_checkpoint().await;
        if let Err(error) = &done {
            tracing::warn!(%error, "final checkpoint failed: the next start replays the WAL");
        }
        done.is_ok()
    }

    /// Whether the WAL held a group that has not been started yet.
    pub fn has_recovered(self, group: RaftGroupId) -> bool {
        self.shard.hosting.recovered.borrow().contains_key(&group)
    }

    /// Keeps the groups found in a WAL until metadata says which are hosted here.
    pub fn keep_recovered(self, groups: Vec<RecoveredGroup>) {
        groups.iter().for_each(|group| self.shard.extent_replay().collect(group));
        let me = replica_of(self.shard.node.node_id());
        groups.iter().for_each(|group| self.shard.opener.wal_ends.collect(group, me));
        let mut recovered = self.shard.hosting.recovered.borrow_mut();
        recovered.extend(groups.into_iter().map(|g| (g.raft_group, g)));
    }

    /// The records after an index in the metadata log recovered from the WAL, committed or not.
    pub fn recovered_metadata(self, after: u64) -> Vec<MetadataRecord> {
        let recovered = self.shard.hosting.recovered.borrow();
        let entries = recovered.get(&METADATA_GROUP).into_iter().flat_map(RecoveredGroup::entries);
        let payloads =
            entries.filter(|(index, kind, _)| index.0 > after && *kind == EntryKind::Control);
        payloads.filter_map(|(.., payload)| decode_records(payload).ok()).flatten().collect()
    }

    /// Recovers or creates a group. Returns whether it is new on this node. `applied` is the last entry
    /// that the caller has restored from a snapshot.
    pub fn bring_up(
        self,
        group: RaftGroupId,
        first: Membership,
        applied: RaftIndex,
    ) -> Result<bool, GroupError> {
        let recovered = self.shard.hosting.recovered.borrow_mut().remove(&group);
        let me = replica_of(self.shard.node.node_id());
        let alone = self.shard.node.is_recovering_alone.load(Ordering::Relaxed);
        let first = if alone { Membership::of_voters([me]) } else { first };
        match recovered {
            Some(mut recovered) if alone => {
                recovered.force_sole_voter(me, applied);
                self.shard.raft.add_group(recovered).map(|()| false)
            }
            Some(recovered) => self.shard.raft.add_group(recovered).map(|()| false),
            None => self.shard.raft.create_group(group, first).map(|()| true),
        }
    }

    /// Whether `image` assigns a replica of the data group to this shard.
    pub(crate) fn hosts(self, image: &Image, group: RaftGroupId) -> bool {
        let view = image.groups.get(&group);
        view.is_some_and(|view| view.shard == self.shard.id && view.voters.contains(&image.node))
    }

    /// Starts those of `groups` that `image` assigns to this shard, and stops the others.
    ///
    /// A cluster node hosts none before it is registered: until then its image may be older than
    /// the one that its data groups required before the restart.
    pub(crate) fn host_groups(self, image: &Image, groups: impl Iterator<Item = RaftGroupId>) {
        if self.shard.membership.owns_nothing_yet() {
            return;
        }
        // An image from before the restart may be published before the metadata group starts.
        for group in groups.filter(|group| *group != METADATA_GROUP) {
            match (self.hosts(image, group), self.shard.raft.status(group).is_some()) {
                (true, false) => self.start_group(image, group),
                (false, true) => self.stop_group(group),
                (true, true) | (false, false) => {}
            }
        }
    }

    fn start_group(self, image: &Image, group: RaftGroupId) {
        let voters = image.voters(group);
        let members = Membership::of_voters(voters.iter().map(|node| replica_of(*node)));
        match self.bring_up(group, members, RaftIndex(0)) {
            Ok(true) if voters.len() > 1 && voters[0] == image.node => {
                self.shard.spawn(Class::Latency, |shard| async move {
                    shard.group_host().campaign_in_new_group(group).await
                });
            }
            Ok(_) => {}
            Err(error) => {
                self.shard.node.fail(format!("failed to start raft group {group}: {error}"));
                runtime::shards::fail_stop("failed to start a raft group");
            }
        }
    }

    fn stop_group(self, group: RaftGroupId) {
        self.shard.leadership().forget_leadership(group);
        if let Err(error) = self.shard.raft.remove_group(group) {
            tracing::debug!(%group, %error, "failed to remove a raft group");
        }
    }

    /// Starts hosting once the node is registered and `image` contains all earlier metadata. A
    /// standalone node hosts from its first image.
    ///
    /// Every shard starts from the same image and then advances to the newest as usual, so no shard
    /// opens a partition that another has yet to release. Nothing is flushed to segments earlier:
    /// the scan for stray directories (`StrayDirs::rename_strays`) runs until then, and would mistake
    /// a directory that is being created for a stray one.
    pub async fn start_hosting(self, image: Arc<Image>) {
        if self.shard.membership.is_member() {
            self.shard.membership.set_registered();
            self.shard.installer().open_owned_partitions(&image);
            let newest = self.shard.image();
            let delta = ImageDelta::between(&image, &newest);
            let (left, gone) = self.shard.installer().follow_topics(&delta);
            self.host_groups(&newest, newest.groups.keys().copied());
            self.shard.images.notify_subscribers(&delta);
            self.shard.reassigned().delete_removed_replicas(left);
            self.shard.installer().delete_logs(&gone).await;
        }
        self.remove_deleted_groups().await;
        self.shard.flusher().spawn_flush_task();
        crate::offline::start(self.shard);
        crate::stray_list::start_counting(self.shard);
        crate::drives::start_drive_tasks(self.shard);
        self.shard.observers.notify(|it| it.hosting_started());
    }

    /// Marks groups as removed that were deleted while this node was offline: they are in its WAL,
    /// but no shard hosts them. A checkpoint omits them, and the next start would find frames of an
    /// unknown group, so the marks are made durable before any checkpoint.
    pub(crate) async fn remove_deleted_groups(self) {
        let ended = self.shard.hosting.recovered.take();
        for group in ended.keys() {
            if let Err(error) = self.shard.raft.forget_copy(*group) {
                tracing::debug!(%group, %error, "failed to mark a deleted raft group as removed");
            }
        }
        if !ended.is_empty() {
            // A WAL failure stops the node.
            let _ = self.shard.raft.all_durable().await;
        }
    }

    /// Makes the preferred leader of a new group campaign until the other voters have created it
    /// too.
    async fn campaign_in_new_group(self, group: RaftGroupId) {
        for _ in 0..CAMPAIGN_ATTEMPTS_MAX {
            let leader = self.shard.raft.status(group).map(|status| status.leadership.leadership);
            if leader != Some(Leadership::Following(None)) {
                return;
            }
            let _ = self.shard.raft.campaign(group);
            runtime::time::sleep(CAMPAIGN_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_group::Membership;

    use super::replica_of;
    use crate::fixture::on_a_shard_in;
    use metadata::{NodeId, RaftGroupId};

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
                bench.shard.hosting.recovered.borrow().contains_key(&GROUP),
                "no image names it"
            );
            bench.run_with(bench.shard.group_host().remove_deleted_groups()).await;
        });
        on_a_shard_in(dir.path(), |bench| async move {
            assert!(bench.shard.hosting.recovered.borrow().is_empty());
        });
    }
}
