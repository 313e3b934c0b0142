//! The transaction coordinator's topic, configuration, outbound calls and metrics.

use std::rc::Rc;
use std::sync::Arc;

use cluster::ProducerIds;
use config::NodeConfig;
use context::ShardMetrics;
use context::pools::Pools;
use coordinator_core::Marker;
use coordinator_runtime::{
    CallContext, Coordinator, CoordinatorRuntime, RuntimeError, TopicSettings,
};
use replica::OffsetLookup;
use runtime::Mutant;
use runtime::task::{self, Class};
use transaction_coordinator::{
    Call, CallResult, EndCause, Markers, Protocol, Settings, TransactionCoordinator,
    TransactionError,
};

use crate::marker_sender::MarkerSender;

/// The topic that stores transactional ids and their transactions.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The transaction coordinators of a shard.
pub type TransactionShard = CoordinatorRuntime<TransactionService>;

/// Runs [`TransactionCoordinator`]s.
pub struct TransactionService {
    pub(crate) metrics: Arc<ShardMetrics>,
    pub(crate) lookups: Rc<OffsetLookup>,
    pub(crate) producer_ids: Rc<ProducerIds>,
    pub(crate) sender: Rc<MarkerSender>,
}

impl Coordinator for TransactionService {
    type Machine = TransactionCoordinator;
    type Error = TransactionError;

    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    const SUBJECT: &'static str = "transactions";
    const REPLICATION_FACTOR_KEY: &'static str = "transaction.state.log.replication.factor";

    fn error(error: RuntimeError) -> TransactionError {
        match error {
            RuntimeError::NotCoordinator => TransactionError::NotCoordinator,
            RuntimeError::LoadInProgress => TransactionError::CoordinatorLoadInProgress,
            RuntimeError::NotAvailable => TransactionError::CoordinatorNotAvailable,
        }
    }

    fn topic_settings(config: &NodeConfig) -> TopicSettings {
        let config = &config.transactions;
        let configs = [
            ("cleanup.policy", "compact".to_owned()),
            ("compression.type", "uncompressed".to_owned()),
            ("min.insync.replicas", config.topic_min_insync_replicas.to_string()),
            ("segment.bytes", config.topic_segment_bytes.to_string()),
            ("unclean.leader.election.enable", "false".to_owned()),
        ];
        TopicSettings {
            partitions: config.topic_partitions,
            replication_factor: config.topic_replication_factor,
            configs: configs.map(|(key, value)| (key.to_owned(), value)).into(),
        }
    }

    fn create(config: &NodeConfig, pools: &Pools) -> TransactionCoordinator {
        let config = &config.transactions;
        TransactionCoordinator::new(Settings {
            timeout_ms_max: config.timeout_ms_max,
            timeout_check_interval_ms: config.timeout_check_interval_ms,
            id_expiration_ms: config.id_expiration_ms,
            expiration_check_interval_ms: config.expiration_check_interval_ms,
            ids_pool: pools.transactional_ids.clone(),
            partitions_pool: pools.open_transactions.clone(),
            ..Settings::default()
        })
    }

    async fn perform(&self, context: CallContext, call: Call) -> CallResult {
        match call {
            Call::AllocateProducerId(id) => {
                CallResult::ProducerIdAllocated(id, self.producer_ids.next_producer_id().await.ok())
            }
            Call::WriteMarkers(markers) => {
                record_outcome(&self.metrics, &markers);
                let marker = Marker {
                    producer: markers.producer,
                    is_commit: markers.is_commit,
                    coordinator_epoch: context.leader_epoch,
                    bumps_epoch: markers.protocol == Protocol::EpochBump,
                };
                let (sender, partitions) = (self.sender.clone(), markers.partitions);
                let (from, at_ms) = (context.partition, markers.decided_ms);
                let delivery =
                    async move { sender.deliver(from, marker, at_ms, &partitions).await };
                if Mutant::CompleteBeforeMarkers.is_on() {
                    task::spawn(Class::Background, delivery).detach();
                } else if !(Mutant::MarkersNotResumed.is_on() && markers.cause.is_none()) {
                    delivery.await;
                }
                CallResult::MarkersWritten(markers.transactional_id)
            }
            Call::ConfirmLeadership(token, response) => {
                let leads = self.lookups.still_leads(context.partition).await;
                let response = if leads { response } else { Err(TransactionError::NotCoordinator) };
                CallResult::LeadershipChecked(token, response)
            }
        }
    }

    fn publish_metrics(runtime: &TransactionShard) {
        let ids = runtime.inspect(TransactionCoordinator::stats);
        let ids: usize = ids.iter().map(|stats| stats.transactional_ids).sum();
        runtime.shard.metrics.transactional_ids.set(ids as u64);
    }
}

fn record_outcome(metrics: &ShardMetrics, markers: &Markers) {
    let Some(cause) = markers.cause else { return };
    match markers.is_commit {
        true => metrics.transactions_committed.add(1),
        false => metrics.transactions_aborted.add(1),
    }
    if cause == EndCause::TimedOut {
        metrics.transactions_timed_out.add(1);
        // As a string field the id is quoted and escaped, so it cannot forge a line.
        let transactional_id: String = markers.transactional_id.chars().take(256).collect();
        let (transactional_id, producer_id) = (transactional_id.as_str(), markers.producer.id);
        tracing::info!(transactional_id, producer_id, "aborting a transaction that timed out");
    }
}
