//! Connects the group coordinator to `__consumer_offsets` and the node's configuration.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::ClusterShard;
use config::NodeConfig;
use context::pools::Pools;
use coordinator_runtime::{
    CallContext, Coordinator, CoordinatorRuntime, RuntimeError, TopicSettings,
};
use group_coordinator::{Call, CallResult, GroupCoordinator, GroupError, Settings, TransactionRef};
use replica::{Hook, VerifyError};

use crate::TransactionVerifier;

/// The topic that stores groups and committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The group coordinators of a shard.
pub type GroupShard = CoordinatorRuntime<GroupService>;

/// Runs [`GroupCoordinator`]s.
pub struct GroupService {
    /// Asked before the offsets of a transaction are stored.
    pub verifier: Hook<dyn TransactionVerifier>,
}

impl GroupService {
    /// Creates a shard's group runtime. The caller wires [`Self::verifier`], and subscribes the
    /// runtime to images.
    pub fn runtime(cluster: &ClusterShard) -> Rc<GroupShard> {
        GroupShard::new(cluster, GroupService { verifier: Hook::default() })
    }

    /// Verifies that the coordinator's partition belongs to a transaction, or adds it.
    async fn verify(
        &self,
        context: CallContext,
        transaction: &TransactionRef,
    ) -> Result<(), GroupError> {
        let TransactionRef { transactional_id, producer, adds_partition } = transaction;
        let (verifier, producer) = (self.verifier.wired(), (producer.id, producer.epoch));
        let partitions = vec![(OFFSETS_TOPIC.to_owned(), context.partition.index)];
        let results = verifier
            .verify_partitions(transactional_id, producer, partitions, *adds_partition)
            .await;
        results.into_iter().collect::<Result<(), _>>().map_err(|error| match error {
            VerifyError::Fenced => GroupError::InvalidProducerEpoch,
            VerifyError::ForeignProducer => GroupError::InvalidProducerIdMapping,
            VerifyError::NotInTransaction { .. } => GroupError::TransactionAbortable,
            // Clients retry this one without looking up the group's coordinator again.
            VerifyError::Unavailable => GroupError::CoordinatorLoadInProgress,
        })
    }
}

impl Coordinator for GroupService {
    type Machine = GroupCoordinator;
    type Error = GroupError;

    const TOPIC: &'static str = OFFSETS_TOPIC;
    const SUBJECT: &'static str = "consumer groups";
    const REPLICATION_FACTOR_KEY: &'static str = "offsets.topic.replication.factor";

    fn error(error: RuntimeError) -> GroupError {
        match error {
            RuntimeError::NotCoordinator => GroupError::NotCoordinator,
            RuntimeError::LoadInProgress => GroupError::CoordinatorLoadInProgress,
            RuntimeError::NotAvailable => GroupError::CoordinatorNotAvailable,
        }
    }

    fn topic_settings(config: &NodeConfig) -> TopicSettings {
        TopicSettings {
            partitions: config.offsets_topic_partitions as usize,
            replication_factor: usize::try_from(config.offsets_topic_replication_factor)
                .unwrap_or(1),
            configs: vec![
                ("cleanup.policy".to_owned(), "compact".to_owned()),
                ("compression.type".to_owned(), "producer".to_owned()),
                ("segment.bytes".to_owned(), config.offsets_topic_segment_bytes.to_string()),
            ],
        }
    }

    fn create(config: &NodeConfig, pools: &Pools) -> GroupCoordinator {
        let ms = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
        let text = |key| config.values.get(key).unwrap_or_default().trim().to_lowercase();
        let policy = text("group.consumer.migration.policy");
        let assignors = config.values.list("group.consumer.assignors");
        let refresh_ms = text("group.consumer.regex.refresh.interval.ms").parse();
        let defaults = Settings::default();
        GroupCoordinator::new(Arc::new(Settings {
            initial_rebalance_delay_ms: config.group_initial_rebalance_delay_ms,
            group_size_max: config.group_size_max,
            session_timeout_ms_min: config.group_min_session_timeout_ms,
            session_timeout_ms_max: config.group_max_session_timeout_ms,
            offset_metadata_max: config.offset_metadata_bytes_max,
            offsets_retention_ms: ms(config.offsets_retention),
            offsets_retention_check_interval_ms: ms(config.offsets_retention_check_interval),
            consumer_assignors: assignors.into_iter().map(Arc::from).collect(),
            allows_upgrade: matches!(&*policy, "upgrade" | "bidirectional"),
            allows_downgrade: matches!(&*policy, "downgrade" | "bidirectional"),
            regex_refresh_interval_ms: refresh_ms.unwrap_or(defaults.regex_refresh_interval_ms),
            members_pool: pools.group_members.clone(),
            groups_pool: pools.groups.clone(),
            ..defaults
        }))
    }

    async fn perform(&self, context: CallContext, call: Call) -> CallResult {
        match call {
            Call::VerifyTransaction(token, transaction) => CallResult::TransactionVerified(
                token,
                self.verify(context, &transaction).await.err(),
            ),
            Call::Assign(input) => {
                let shared = input.clone();
                CallResult::Assigned(input, runtime::task::compute(move || shared.assign()).await)
            }
        }
    }

    fn log_changes(machine: &mut GroupCoordinator) {
        machine.take_notices().into_iter().for_each(crate::group_log::log);
    }

    fn publish_metrics(runtime: &GroupShard) {
        let groups: usize = runtime.inspect(GroupCoordinator::groups).into_iter().sum();
        runtime.shard.metrics.consumer_groups.set(groups as u64);
    }
}
