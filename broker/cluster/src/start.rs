//! Starts the peer communication and the tasks of the layer.

use std::net::SocketAddr;

use metadata::METADATA_SHARD;
use replica::ReplicaShard;
use runtime::task::{self, Class};

use crate::balancing::run_pin_loop;
use crate::cluster_id::run_publish_loop;
use crate::left_over_groups::run_group_retirement_loop;
use crate::receiver::Receiver;
use crate::redundancy::run_redundancy_loop;
use crate::shard::ClusterShard;

impl ClusterShard {
    /// Makes this a shard of a registered cluster node that reaches no other node.
    #[cfg(any(test, feature = "fixture"))]
    pub fn enter_cluster(&self) {
        let receiver = Receiver::new(self);
        self.replicas.membership.set_registered();
        self.peers.open_unreachable(receiver);
    }

    /// Starts peer communication; on every shard, before the metadata group starts.
    ///
    /// # Errors
    /// A message if the peer listener cannot be bound.
    pub fn start_cluster(&self) -> Result<(), String> {
        let receiver = Receiver::new(self);
        self.formation.learn_nodes_in_log();
        self.peers.listen(receiver)?;
        self.replicas.membership.join();
        let election_timeout = self.replicas.shard.node.config.election_timeout;
        spawn(Class::Control, self.raft_receiver.clone().run_tick_loop(election_timeout));
        spawn(Class::Control, self.leaders.clone().run_leader_announcement_loop());
        spawn(Class::Control, self.disk_progress.clone().run_progress_loop());
        spawn(Class::Latency, self.isr.clone().run_isr_loop());
        let ReplicaShard { shard, images, raft, .. } = &*self.replicas;
        if shard.id == METADATA_SHARD {
            let writer = || self.metadata_writer.clone();
            spawn(Class::Latency, run_publish_loop(shard.clone(), writer(), self.peers.clone()));
            spawn(Class::Control, self.liveness.clone().run_heartbeat_loop());
            spawn(Class::Control, self.voters.clone().run_learner_removal_loop());
            spawn(Class::Control, self.relay.clone().run_relay_loop());
            shard.node.clock.distrust();
            spawn(Class::Control, self.prober.clone().run_probe_loop());
            spawn(Class::Background, self.restart_check.clone().run_reload_check_loop());
            let redundancy =
                run_redundancy_loop(shard.clone(), images.clone(), raft.clone(), writer());
            spawn(Class::Background, redundancy);
            spawn(Class::Latency, self.driver.clone().run_reassignment_driver_loop());
            spawn(Class::Background, run_group_retirement_loop(writer()));
            spawn(Class::Background, run_pin_loop(writer()));
        }
        Ok(())
    }

    /// Starts the watchdog of a node whose clients connect to `addresses`; on the metadata
    /// shard, with which it ends.
    ///
    /// # Errors
    /// A message if its thread cannot be started.
    pub fn start_watchdog(&self, addresses: Vec<SocketAddr>) -> Result<(), String> {
        let watchdog = crate::watchdog::start(&self.replicas.shard.node, addresses)
            .map_err(|error| format!("cannot start the watchdog's thread: {error}"))?;
        spawn(Class::Background, async move {
            let _watchdog = watchdog;
            std::future::pending().await
        });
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
