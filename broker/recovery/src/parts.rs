//! Creates and owns the parts of one shard. The layers below hold them only weakly.

use std::any::Any;
use std::rc::Rc;

use cluster::ClusterShard;
use metadata::METADATA_SHARD;
use replica::Hook;
use runtime::task::{self, Class};

use crate::catch_up::{CatchUp, LaggingCopier, PagedCalls, SnapshotOffers, StateSource};
use crate::copy::{Copier, CopySource, CopyThrottle, PartitionCopier, RemoteLogSource};
use crate::corrupt_records::CorruptionMonitor;
use crate::drives::{DriveContents, DriveFailures, Leftovers, Refill, Relocator};
use crate::job::spawn_recovery;
use crate::lost_nodes::LostNodes;
use crate::lost_ranges::LostRangeMonitor;
use crate::lost_runs::RunSurveyor;
use crate::offline::{OfflineAnnouncer, OfflineMonitor, OfflineReplicas, Rebuilder, UnusedSpills};
use crate::peer_reads::PeerReads;
use crate::quorum::{QuorumRebuilder, QuorumSurveyor, RequestFiles};
use crate::reassignment::{AddingReplicas, SealResponder, UncleanResponder};
use crate::repair::Repairer;

/// The recovery parts of one shard.
pub struct Recovery {
    /// Deletes what replicas have left behind on drives.
    pub leftovers: Rc<Leftovers>,
    /// Lists what the node needs on a drive.
    pub drive_contents: Rc<DriveContents>,
    /// For tiered storage to fill.
    pub remote_logs: Hook<dyn RemoteLogSource>,
    /// Gives up lost nodes.
    pub lost_nodes: Rc<LostNodes>,
    /// Only on the metadata shard.
    requests: Option<Rc<RequestFiles>>,
    offers: Rc<SnapshotOffers>,
    adding: Rc<AddingReplicas>,
    lagging: Rc<LaggingCopier>,
    announcer: Rc<OfflineAnnouncer>,
    drive_failures: Rc<DriveFailures>,
    /// Keeps alive the parts that only events and peer calls reach.
    #[cfg_attr(not(test), expect(dead_code, reason = "it only owns them"))]
    driven: Vec<Rc<dyn Any>>,
}

impl Recovery {
    /// Creates the parts, and registers their observers and peer calls; before any partition opens.
    pub fn new(cluster: &ClusterShard) -> Recovery {
        let replicas = &cluster.replicas;
        let offline = OfflineReplicas::new(replicas);
        let reads = PeerReads::new(cluster);
        let copier = Copier::new(cluster, &reads);
        let throttle = CopyThrottle::new(replicas);
        let offers = SnapshotOffers::new(replicas);
        let paged = PagedCalls::new(cluster);
        let repairer = Repairer::new(cluster, &copier);
        let partition_copier =
            PartitionCopier::new(replicas, &copier, &throttle, &offers, &offline, &repairer);
        let adding = AddingReplicas::new(cluster, &partition_copier, &paged);
        let catch_up = CatchUp::new(cluster, &offers, &partition_copier, &paged);
        let lagging = LaggingCopier::new(cluster, &catch_up, &partition_copier);
        let announcer = OfflineAnnouncer::new(cluster);
        let unused_spills = UnusedSpills::new(replicas);
        let leftovers = Leftovers::new(replicas, &unused_spills);
        let quorum = QuorumSurveyor::new(cluster, &paged);
        let lost_nodes = LostNodes::new(cluster, &quorum);
        let drive_failures;
        Recovery {
            driven: vec![
                QuorumRebuilder::new(cluster, &quorum),
                CopySource::new(cluster, &throttle, &repairer),
                LostRangeMonitor::new(replicas, &repairer),
                CorruptionMonitor::new(replicas, &repairer),
                StateSource::new(cluster),
                catch_up,
                SealResponder::new(
                    cluster,
                    &adding,
                    &offers,
                    &partition_copier.skip_delays,
                    &repairer,
                ),
                UncleanResponder::new(cluster, &adding, &partition_copier, &offers, &repairer),
                OfflineMonitor::new(cluster, &announcer),
                Rebuilder::new(cluster, &copier, &Refill::new(cluster, &leftovers)),
                RunSurveyor::new(cluster),
                {
                    drive_failures = DriveFailures::new(replicas, &offline);
                    drive_failures.clone()
                },
                Relocator::new(replicas, &leftovers),
                partition_copier.clone(),
                offers.clone(),
            ],
            drive_failures,
            drive_contents: DriveContents::new(replicas),
            remote_logs: partition_copier.remote_logs.clone(),
            requests: (replicas.shard.id == METADATA_SHARD)
                .then(|| RequestFiles::new(cluster, &lost_nodes)),
            lost_nodes,
            leftovers,
            offers,
            adding,
            lagging,
            announcer,
        }
    }

    /// Starts the tasks that only a node of a cluster needs, once its peers are started. The others
    /// start when the shard hosts its partitions.
    pub fn start_cluster_tasks(&self) {
        task::spawn(Class::Latency, self.offers.clone().run_count_loop()).detach();
        spawn_recovery(self.adding.clone().run_copy_loop());
        spawn_recovery(self.lagging.clone().run_copy_loop());
        self.announcer.start();
        if let Some(requests) = self.requests.clone() {
            task::spawn(Class::Background, requests.run_request_loop()).detach();
        }
    }

    /// Moves the spill logs that have to take replayed batches off failed drives. A flush that fails
    /// is retried later, but during startup it would stop the node.
    pub async fn restart_spills(&self) {
        self.drive_failures.restart_spills().await;
    }

    #[cfg(test)]
    pub(crate) fn part<T: 'static>(&self) -> Rc<T> {
        self.driven.iter().find_map(|part| part.clone().downcast().ok()).expect("a listed part")
    }
}
