//! Hosts the Raft groups of a shard: recovers them at boot, and creates those that metadata adds.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft_group::{
    EntryKind, GroupError, Leadership, Membership, RaftIndex, RecoveredGroup, ReplicaId,
};
use runtime::task::{self, Class};
use server::Listener;

use std::time::Duration;

use super::{Applier, Change, Router, Shard};
use crate::cluster::PeerTransport;
use crate::ids::{METADATA_GROUP, NodeId, RaftGroupId};
use crate::metadata::{
    FormatVersion, Image, LeaderAnnouncement, MetadataRecord, RaftGroupView, decode_records,
};
use crate::node::{BootError, host_name};

/// How often, and at what interval, a new group's preferred leader campaigns before it falls back
/// to the election timeout.
const CAMPAIGN_ATTEMPTS_MAX: u32 = 20;
const CAMPAIGN_INTERVAL: Duration = Duration::from_millis(25);

/// The replica that a node holds in any group.
pub(crate) fn replica_of(node: NodeId) -> ReplicaId {
    ReplicaId::of_node(u32::try_from(node.0).unwrap_or_default())
}

impl Shard {
    /// Starts the tasks that live as long as the shard, such as the mailbox receiver and the commit
    /// loop.
    pub(crate) fn run_background(self: &Rc<Self>) {
        task::spawn(Class::Latency, Router::receive(self.clone())).detach();
        let shard = self.clone();
        let commit = async move {
            let applier = Applier::new(&shard);
            if let Err(error) = shard.raft.run(applier, PeerTransport::new(&shard)).await {
                shard.node.fail(format!("{error}; nothing after it was acknowledged"));
                runtime::shards::fail_stop("the WAL failed");
            }
            shard.committed.notify_waiters();
        };
        task::spawn(Class::Latency, commit).detach();
        self.run_retention();
        self.run_compaction();
        super::scrubber::Scrubber::spawn(self);
        self.resolve_connection_overrides();
    }

    /// Keeps the groups found in a WAL until metadata says which are hosted here.
    pub(crate) fn keep_recovered(&self, groups: Vec<RecoveredGroup>) {
        let mut recovered = self.recovered.borrow_mut();
        recovered.extend(groups.into_iter().map(|g| (g.raft_group, g)));
    }

    /// The records after an index in the metadata log recovered from the WAL, committed or not.
    pub(crate) fn recovered_metadata(&self, after: u64) -> Vec<MetadataRecord> {
        let recovered = self.recovered.borrow();
        let entries = recovered.get(&METADATA_GROUP).into_iter().flat_map(RecoveredGroup::entries);
        let payloads =
            entries.filter(|(index, kind, _)| index.0 > after && *kind == EntryKind::Control);
        payloads.filter_map(|(.., payload)| decode_records(payload).ok()).flatten().collect()
    }

    /// Starts the metadata group from its recovered state; once, on the metadata shard. Returns
    /// whether the group is new on this node.
    pub(crate) async fn bring_up_metadata(self: &Rc<Self>) -> Result<bool, BootError> {
        let is_new = !self.recovered.borrow().contains_key(&METADATA_GROUP);
        let first = match is_new {
            true => self.first_metadata_members().await?,
            false => Membership::default(),
        };
        self.bring_up(METADATA_GROUP, first)?;
        let me = replica_of(self.node.node_id());
        let status = self.raft.status(METADATA_GROUP);
        if status.is_some_and(|status| status.membership.is_sole_voter(me)) {
            self.raft.ready(METADATA_GROUP).await?;
        }
        Ok(is_new)
    }

    /// Recovers or creates a group. Returns whether it is new on this node.
    fn bring_up(&self, group: RaftGroupId, first: Membership) -> Result<bool, GroupError> {
        let recovered = self.recovered.borrow_mut().remove(&group);
        let me = replica_of(self.node.node_id());
        let alone = self.node.is_recovering_alone.load(Ordering::Relaxed);
        let first = if alone { Membership::of_voters([me]) } else { first };
        match recovered {
            Some(mut recovered) if alone => {
                let applied = match group {
                    METADATA_GROUP => self.metadata_writer().applied_index(),
                    _ => 0,
                };
                recovered.force_sole_voter(me, RaftIndex(applied));
                self.raft.add_group(recovered).map(|()| false)
            }
            Some(recovered) => self.raft.add_group(recovered).map(|()| false),
            None => self.raft.create_group(group, first).map(|()| true),
        }
    }

    /// Hosts every group of `image` that is assigned to this shard and not hosted yet.
    ///
    /// A cluster node hosts none before it is registered: until then its image may be older than
    /// the one that its data groups required before the restart.
    pub(super) fn host_groups(self: &Rc<Self>, image: &Image) {
        if self.owns_nothing_yet() {
            return;
        }
        for status in self.raft.statuses() {
            let group = status.raft_group;
            let view = image.groups.get(&group);
            let is_mine = view.is_some_and(|view| view.voters.contains(&image.node));
            if group != METADATA_GROUP && !is_mine {
                self.led.borrow_mut().remove(&group);
                if let Err(error) = self.raft.remove_group(group) {
                    tracing::debug!(%group, %error, "failed to remove a raft group");
                }
            }
        }
        for (group, view) in &image.groups {
            let is_mine = view.shard == self.id && view.voters.contains(&image.node);
            // An image from before the restart may be published before the metadata group starts.
            let is_metadata = *group == METADATA_GROUP;
            if is_metadata || !is_mine || self.raft.status(*group).is_some() {
                continue;
            }
            let members: Vec<ReplicaId> =
                view.voters.iter().map(|node| replica_of(*node)).collect();
            match self.bring_up(*group, Membership::of_voters(members)) {
                Ok(true) if view.voters.len() > 1 && view.voters[0] == image.node => {
                    task::spawn(Class::Latency, self.clone().campaign_in_new_group(*group))
                        .detach();
                }
                Ok(_) => {}
                Err(error) => {
                    self.node.fail(format!("failed to start raft group {group}: {error}"));
                    runtime::shards::fail_stop("failed to start a raft group");
                }
            }
        }
    }

    /// Starts hosting once the node is registered and `image` contains all earlier metadata. A
    /// standalone node hosts from its first image.
    ///
    /// Every shard starts from the same image and then advances to the newest as usual, so no shard
    /// opens a partition that another has yet to release. Nothing is flushed to segments earlier:
    /// the scan for stray directories ([`Shard::rename_strays`]) runs until then, and would mistake
    /// a directory that is being created for a stray one.
    pub(crate) async fn start_hosting(self: Rc<Self>, image: Arc<Image>) {
        if let Some(cluster) = self.cluster() {
            cluster.set_registered();
            self.open_owned_partitions(&image);
            let newest = self.image();
            let (left, gone) = self.follow_topics(&image, &newest);
            self.host_groups(&newest);
            self.update_coordinators(&image, &newest);
            self.delete_removed_replicas(left);
            self.delete_logs(&gone).await;
        }
        self.remove_deleted_groups().await;
        self.spawn_flush_task();
        super::offline::start(&self);
    }

    /// Marks groups as removed that were deleted while this node was offline: they are in its WAL,
    /// but no shard hosts them. A checkpoint omits them, and the next start would find frames of an
    /// unknown group, so the marks are made durable before any checkpoint.
    pub(super) async fn remove_deleted_groups(&self) {
        let ended = self.recovered.take();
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
    async fn campaign_in_new_group(self: Rc<Self>, group: RaftGroupId) {
        for _ in 0..CAMPAIGN_ATTEMPTS_MAX {
            let leader = self.raft.status(group).map(|status| status.leadership.leadership);
            if leader != Some(Leadership::Following(None)) {
                return;
            }
            let _ = self.raft.campaign(group);
            runtime::time::sleep(CAMPAIGN_INTERVAL).await;
        }
    }

    /// Waits until every single-voter group hosted here has a leader and has applied its log.
    pub(crate) async fn groups_ready(self: Rc<Self>) -> Result<(), GroupError> {
        let image = self.image();
        let me = self.node.node_id();
        // With other voters, an election does not depend on this node alone.
        let is_mine = |id: &RaftGroupId, view: &RaftGroupView| {
            let decides = *id != METADATA_GROUP || self.cluster().is_none();
            decides && view.shard == self.id && *view.voters == [me]
        };
        for (group, _) in image.groups.iter().filter(|(id, view)| is_mine(id, view)) {
            self.raft.ready(*group).await?;
            let term = self.raft.status(*group).map_or(0, |s| s.term.0);
            let leader = Some(self.node.node_id());
            self.announce_leader(LeaderAnnouncement { group: group.0, leader, term, isr: None })
                .await;
        }
        Ok(())
    }

    /// Registers this node with its endpoints and creates the data groups it lacks.
    pub(crate) async fn register_node(
        self: &Rc<Self>,
        bound: &[Listener],
    ) -> Result<(), BootError> {
        let endpoints = self.endpoints(bound).await;
        if self.cluster().is_some() {
            return self.join_cluster(endpoints).await;
        }
        let (node, rack, shards) = (self.node.node_id(), self.node.config.rack.clone(), self.count);
        let auto_finalize = self.node.config.auto_finalize_format;
        let register = move |image: &Image| {
            let mut records = Vec::new();
            if auto_finalize && image.format_version() < FormatVersion::LATEST {
                records.push(MetadataRecord::FinalizeFormat { version: FormatVersion::LATEST });
            }
            let known = image.nodes.get(&node);
            let same = known.is_some_and(|known| {
                *known.endpoints == *endpoints && known.rack.as_deref() == rack.as_deref()
            });
            if !same {
                records.push(MetadataRecord::RegisterNode { node, rack, endpoints });
            }
            for group in (0..=shards as u64).map(RaftGroupId) {
                if !image.groups.contains_key(&group) {
                    records.push(MetadataRecord::CreateRaftGroup { group, voters: vec![node] });
                }
            }
            Change { records, response: () }
        };
        let changed = self.change_metadata(register).await;
        changed.map_err(|e| BootError::Metadata(e.to_string()))
    }

    /// Advertised endpoints: as configured, else the bound address, else this host's name.
    async fn endpoints(&self, bound: &[Listener]) -> Vec<(String, String, String, u16)> {
        let mut endpoints = Vec::new();
        for (listener, bound) in self.node.config.listeners.iter().zip(bound) {
            let advertised = listener.advertised.as_ref();
            let port =
                advertised.map(|a| a.port).filter(|p| *p != 0).unwrap_or(bound.address.port());
            let host = match advertised {
                Some(endpoint) if endpoint.host.is_empty() => host_name().await,
                Some(endpoint) => endpoint.host.clone(),
                None if listener.bind.host.is_empty() || bound.address.ip().is_unspecified() => {
                    host_name().await
                }
                None => listener.bind.host.clone(),
            };
            endpoints.push((listener.name.clone(), "PLAINTEXT".to_owned(), host, port));
        }
        endpoints
    }
}

#[cfg(test)]
mod tests {
    use raft_group::Membership;

    use super::replica_of;
    use crate::ids::{NodeId, RaftGroupId};
    use crate::shard::bench::on_a_shard_in;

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
            assert!(bench.shard.recovered.borrow().contains_key(&GROUP), "no image names it");
            bench.run_with(bench.shard.remove_deleted_groups()).await;
        });
        on_a_shard_in(dir.path(), |bench| async move {
            assert!(bench.shard.recovered.borrow().is_empty());
        });
    }
}
