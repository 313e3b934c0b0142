//! Builds the transaction parts of one shard.

use std::rc::Rc;

use cluster::ClusterShard;
use groups::GroupShard;
use replica::ReplicaShard;

use crate::marker_sender::MarkerSender;
use crate::settlement::Settler;
use crate::{MarkerWriter, PartitionVerifier, TransactionService, TransactionShard};

/// The transaction parts of one shard.
#[derive(Clone)]
pub struct Transactions {
    /// The transaction coordinators.
    pub coordinators: Rc<TransactionShard>,
    /// Writes markers to the shard's partitions.
    pub markers: Rc<MarkerWriter>,
    /// Verifies partitions with the coordinator of their transaction.
    pub verifier: Rc<PartitionVerifier>,
    /// Serves only peer calls, which hold it weakly.
    _settler: Rc<Settler>,
}

impl Transactions {
    /// Creates the parts, and lets `groups` verify its transactions with them. The caller
    /// subscribes [`Self::coordinators`] to images.
    pub fn new(cluster: &ClusterShard, groups: &Rc<GroupShard>) -> Transactions {
        let ClusterShard { peers, metadata_writer, producer_ids, .. } = cluster;
        let ReplicaShard { shard, images, lookups, transactions, .. } = &*cluster.replicas;
        let sender = MarkerSender {
            images: images.clone(),
            peers: peers.clone(),
            metadata_writer: metadata_writer.clone(),
        };
        let service = TransactionService {
            metrics: shard.metrics.clone(),
            lookups: lookups.clone(),
            producer_ids: producer_ids.clone(),
            sender: Rc::new(sender),
        };
        let coordinators = TransactionShard::new(cluster, service);
        let markers = MarkerWriter::new(shard, images, transactions, peers, groups);
        let verifier = PartitionVerifier::new(images, peers, &coordinators);
        groups.coordinator.verifier.set(Rc::downgrade(&verifier) as _);
        let _settler = Settler::new(cluster, &coordinators);
        Transactions { coordinators, markers, verifier, _settler }
    }
}
