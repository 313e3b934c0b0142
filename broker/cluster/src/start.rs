//! Starts the peer communication and the tasks of the layer, and routes what arrives from peers.

use std::rc::{Rc, Weak};

use bytes::Bytes;
use context::Sharded;
use metadata::{METADATA_SHARD, NodeId};
use replica::ReplicaShard;
use rpc::{BadMessage, CallFailure, Handler, HandlerFuture, PeerId};
use runtime::task::{self, Class};

use crate::cluster_id::run_publish_loop;
use crate::cluster_state::Cluster;
use crate::compaction_peers::{handle_cleaned_offset, handle_copy_batches};
use crate::corrupt_source::find_resume_point;
use crate::left_over_groups::run_group_retirement_loop;
use crate::messages::RAFT;
use crate::methods::BuiltInMethod;
use crate::paged_calls::handle_paged;
use crate::redundancy::run_redundancy_loop;
use crate::shard::ClusterShard;
use crate::transaction_peers;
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
                BuiltInMethod::DescribePartition => {
                    shard.reassignment_calls().describe_partition(body).await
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
                BuiltInMethod::DiskReport => {
                    shard.disks().handle_disk_report(NodeId(from.node), body).await
                }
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

impl ClusterShard {
    /// Makes this a shard of a registered cluster node that reaches no other node.
    #[cfg(test)]
    pub(crate) fn enter_cluster(self: &Rc<Self>) {
        let receiver = Rc::new(Receiver { shard: Rc::downgrade(self) });
        self.replicas.membership.set_registered();
        self.set_cluster(Cluster::new(self.peers.open_unreachable(receiver)));
    }

    /// Starts peer communication; on every shard, before the metadata group starts.
    ///
    /// # Errors
    /// A message if the peer listener cannot be bound.
    pub fn start_cluster(self: &Rc<Self>) -> Result<(), String> {
        let receiver = Rc::new(Receiver { shard: Rc::downgrade(self) });
        let connections = self.peers.listen(receiver, self.formation.nodes_in_log())?;
        self.replicas.membership.join();
        self.set_cluster(Cluster::new(connections));
        spawn(Class::Control, self.raft_receiver.clone().run_tick_loop());
        spawn(Class::Control, self.leaders.clone().run_leader_announcement_loop());
        spawn(Class::Latency, self.isr.clone().run_isr_loop());
        self.spawn(Class::Latency, crate::catch_up::gauge::run_gauge_loop);
        self.spawn(Class::Background, |shard| async move {
            shard.reassignment_copier().run_reassignment_copy_loop().await
        });
        if self.id == METADATA_SHARD {
            let ReplicaShard { shard, images, raft, .. } = &*self.replicas;
            let writer = || self.metadata_writer.clone();
            spawn(
                Class::Latency,
                run_publish_loop(shard.node.clone(), writer(), self.peers.clone()),
            );
            spawn(Class::Control, self.liveness.clone().run_heartbeat_loop());
            spawn(Class::Control, self.relay.clone().run_relay_loop());
            let redundancy =
                run_redundancy_loop(shard.clone(), images.clone(), raft.clone(), writer());
            spawn(Class::Background, redundancy);
            self.spawn(Class::Latency, offline_announcer::run_announcer_loop);
            spawn(Class::Latency, self.driver.clone().run_reassignment_driver_loop());
            spawn(Class::Background, run_group_retirement_loop(writer()));
        }
        Ok(())
    }

    /// Starts the tasks that plan and drive reassignments; on the metadata shard, before the node
    /// registers.
    pub fn start_balancing(&self) {
        spawn(Class::Background, self.balancer.clone().run_balancer_loop());
        if !self.peers.is_clustered() {
            // For moves between shards. In a cluster the driver runs from the start.
            spawn(Class::Latency, self.driver.clone().run_reassignment_driver_loop());
        }
    }
}

fn spawn(class: Class, work: impl Future<Output = ()> + 'static) {
    task::spawn(class, work).detach();
}
