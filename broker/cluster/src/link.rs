//! A shard's connections to the shards of other nodes, for Raft and the messages in `messages.rs`.
//!
//! Lives on: every shard of a cluster node. A Raft message goes straight to the shard that hosts
//! the group on the other node, so two replicas use one connection between the two cores that own
//! them. Messages may be lost: Raft, heartbeats and announcements all retransmit.

use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use context::Sharded;
use futures_util::future::LocalBoxFuture;
use metadata::{METADATA_SHARD, MetadataRecord, NodeId, RaftGroupId};
use rpc::{BadMessage, CallFailure, Handler, HandlerFuture, NodeAddress, PeerId};
use runtime::task::{self, Class};

use crate::cluster_id::run_publish_loop;
use crate::cluster_state::Cluster;
use crate::compaction_peers::{handle_cleaned_offset, handle_copy_batches};
use crate::corrupt_source::find_resume_point;
use crate::founding::MetadataLog;
use crate::left_over_groups::run_group_retirement_loop;
use crate::liveness::run_heartbeat_loop;
use crate::messages::{HEARTBEAT, Heartbeat, RAFT, decode, encode};
use crate::methods::BuiltInMethod;
use crate::paged_calls::handle_paged;
use crate::peers::address_of;
use crate::redundancy::run_redundancy_loop;
use crate::shard::ClusterShard;
use crate::transaction_peers;
use crate::upgrade::own_support;
use crate::{offline_announcer, offline_peers};

/// Dispatches the messages and calls that this shard receives from peers.
struct Receiver {
    shard: Weak<ClusterShard>,
}

impl Handler for Receiver {
    fn message(&self, from: PeerId, kind: u16, body: Bytes, sum: u32) -> Result<(), BadMessage> {
        let Some(shard) = self.shard.upgrade() else { return Ok(()) };
        match kind {
            RAFT => shard.raft_receiver.handle_raft_messages(from, body, sum),
            HEARTBEAT if shard.id == METADATA_SHARD => {
                let beat: Heartbeat = decode(&body)?;
                if beat.node.0 == from.node
                    && let Some(cluster) = shard.cluster()
                {
                    cluster.record_heartbeat(beat.node);
                }
                Ok(())
            }
            other => shard.peers.receive(other, from, &body),
        }
    }

    fn call(
        &self,
        from: PeerId,
        method: u16,
        body: Bytes,
    ) -> HandlerFuture<Result<Vec<Bytes>, CallFailure>> {
        let Some(shard) = self.shard.upgrade() else {
            return Box::pin(async move { Err(CallFailure::unknown_method(method)) });
        };
        if let Some(served) = shard.peers.serve_encoded(method, from, body.clone()) {
            return served;
        }
        Box::pin(async move {
            let unknown = || CallFailure::unknown_method(method);
            let method = BuiltInMethod::from_number(method).ok_or_else(unknown)?;
            match method {
                BuiltInMethod::DescribeGroup => shard.copier().describe_group(&body),
                BuiltInMethod::Paged => handle_paged(&shard, body).await,
                BuiltInMethod::LogStart => shard.replica_reader().handle_log_start(&body),
                BuiltInMethod::ReadBatches => shard.replica_reader().read_for_copy(body).await,
                BuiltInMethod::ResumePoint => find_resume_point(&shard, body).await,
                BuiltInMethod::ReassignmentProgress
                | BuiltInMethod::SealPartitions
                | BuiltInMethod::CompleteCopies
                | BuiltInMethod::DescribePartition => {
                    shard.reassignment_calls().handle_reassignment_call(method, body).await
                }
                BuiltInMethod::CheckpointedEnds => offline_peers::checkpointed_ends(&shard, &body),
                BuiltInMethod::AbortedTransactions => {
                    transaction_peers::handle_aborted(&shard, body).await
                }
                BuiltInMethod::CleanedOffset => handle_cleaned_offset(&shard, &body),
                BuiltInMethod::CopyBatches => handle_copy_batches(&shard, body).await,
                _ if shard.id != METADATA_SHARD => Err(unknown()),
                BuiltInMethod::MetadataSnapshot => Ok(shard.copier().snapshot_metadata()),
                BuiltInMethod::OfflineReplicas => offline_announcer::receive(&shard, from, &body),
                BuiltInMethod::FindLeader => {
                    Ok(vec![encode(&(shard.formation().cluster_view(), MetadataLog::of(&shard)))])
                }
                BuiltInMethod::FormatSupport => Ok(vec![encode(&own_support(&shard))]),
                BuiltInMethod::ChangeVoters => shard.voters().handle_voter_change(body).await,
                BuiltInMethod::DiskReport => {
                    shard.disks().handle_disk_report(NodeId(from.node), body).await
                }
                BuiltInMethod::Join => shard.formation().handle_join(&body),
                _ => Err(unknown()),
            }
        })
    }

    fn unreachable(&self, to: PeerId) {
        if let Some(shard) = self.shard.upgrade() {
            shard.peer_failures.suspect(to);
        }
    }
}

/// Connects this shard to other nodes.
#[derive(Clone, Copy)]
pub struct PeerLink<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl<'a> PeerLink<'a> {
    /// Use `peers.host_on`.
    pub fn host_on(self, node: NodeId, group: RaftGroupId) -> Option<runtime::shards::ShardId> {
        self.shard.peers.host_on(node, group)
    }

    /// Makes this a shard of a registered cluster node that reaches no other node.
    #[cfg(test)]
    pub(crate) fn enter_cluster(self) {
        let receiver = Rc::new(Receiver { shard: Rc::downgrade(self.shard) });
        self.shard.replicas.membership.set_registered();
        self.shard.set_cluster(Cluster::new(self.shard.peers.open_unreachable(receiver)));
    }

    /// Starts peer communication; on every shard, before the metadata group starts.
    pub fn start_cluster(self) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let receiver = Rc::new(Receiver { shard: Rc::downgrade(self.shard) });
            let peers = self.shard.peers.listen(receiver, self.nodes_in_log())?;
            self.shard.replicas.membership.join();
            self.shard.set_cluster(Cluster::new(peers));
            task::spawn(Class::Control, self.shard.raft_receiver.clone().run_tick_loop()).detach();
            task::spawn(Class::Control, self.shard.leaders.clone().run_leader_announcement_loop())
                .detach();
            task::spawn(Class::Latency, self.shard.isr.clone().run_isr_loop()).detach();
            self.shard.spawn(Class::Latency, crate::catch_up::gauge::run_gauge_loop);
            self.shard.spawn(Class::Background, |shard| async move {
                shard.reassignment_copier().run_reassignment_copy_loop().await
            });
            if self.shard.id == METADATA_SHARD {
                let (writer, peers) =
                    (self.shard.metadata_writer.clone(), self.shard.peers.clone());
                let publish = run_publish_loop(self.shard.node.clone(), writer, peers);
                task::spawn(Class::Latency, publish).detach();
                self.shard
                    .spawn(Class::Control, |shard| async move { run_heartbeat_loop(&shard).await });
                task::spawn(Class::Control, self.shard.relay.clone().run_relay_loop()).detach();
                task::spawn(Class::Background, run_redundancy_loop(self.shard.clone())).detach();
                let announce = offline_announcer::run_announcer_loop(self.shard.clone());
                task::spawn(Class::Latency, announce).detach();
                self.shard.spawn(Class::Latency, |shard| async move {
                    shard.reassignment_driver().run_reassignment_driver_loop().await
                });
                self.shard.spawn(Class::Background, |shard| async move {
                    run_group_retirement_loop(&shard).await
                });
            }
            Ok(())
        })
    }

    /// The addresses and directory ids of the nodes, according to the local metadata log; on the
    /// metadata shard, before the metadata group starts. A voter that lost its directory has
    /// forgotten its vote and its acknowledged entries, so it must be rejected from its first
    /// message on. Entries count whether or not they are known to be committed.
    fn nodes_in_log(self) -> BTreeMap<NodeId, NodeAddress> {
        if self.shard.id != METADATA_SHARD {
            return BTreeMap::new(); // Other shards host nothing until they have an image.
        }
        let writer = self.shard.metadata_writer();
        let image = writer.latest();
        let mut nodes: BTreeMap<NodeId, NodeAddress> = BTreeMap::new();
        for (id, node) in &image.nodes {
            nodes.extend(node.link.as_ref().map(|link| (*id, address_of(link))));
        }
        for record in self.shard.replicas.group_host().recovered_metadata(writer.applied_index()) {
            match record {
                MetadataRecord::RegisterBroker(broker)
                | MetadataRecord::RegisterController(broker) => {
                    let ((host, port), directory) = (broker.peer, Some(broker.directory.0));
                    nodes.insert(broker.node, NodeAddress { host, port, directory });
                }
                MetadataRecord::RemoveNode { node } | MetadataRecord::ExpelNode { node } => {
                    nodes.remove(&node);
                }
                MetadataRecord::RegisterNode { .. }
                | MetadataRecord::CreateRaftGroup { .. }
                | MetadataRecord::CreateTopic { .. }
                | MetadataRecord::AddPartitions { .. }
                | MetadataRecord::DeleteTopic { .. }
                | MetadataRecord::AlterConfig { .. }
                | MetadataRecord::ProducerIds { .. }
                | MetadataRecord::ClusterId { .. }
                | MetadataRecord::Fence { .. }
                | MetadataRecord::Unfence { .. }
                | MetadataRecord::BeginReassignment { .. }
                | MetadataRecord::SealReassignment { .. }
                | MetadataRecord::UnsealReassignment { .. }
                | MetadataRecord::FinishReassignment { .. }
                | MetadataRecord::CancelReassignment { .. }
                | MetadataRecord::ChangeRaftGroup { .. }
                | MetadataRecord::FinalizeFormat { .. }
                | MetadataRecord::Security(_)
                | MetadataRecord::Copy(_)
                | MetadataRecord::Capacity(_)
                | MetadataRecord::Balancer(_)
                | MetadataRecord::Link(_)
                | MetadataRecord::Redundancy(_)
                | MetadataRecord::DeletedTopics { .. }
                | MetadataRecord::Drive(_)
                | MetadataRecord::Remote(_) => {}
            }
        }
        nodes
    }
}
