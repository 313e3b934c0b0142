//! Connects the share coordinator to `__share_group_state` and the node's configuration.

use std::convert::Infallible;

use config::{NodeConfig, ShareNodeConfig};
use context::pools::Pools;
use coordinator_runtime::{
    CallContext, Coordinator, CoordinatorRuntime, RuntimeError, TopicSettings,
};
use share_coordinator::{ShareCoordinator, ShareError};

/// The topic that stores the progress of share groups.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// The share coordinators of a shard.
pub type ShareStateShard = CoordinatorRuntime<ShareStateService>;

/// Runs [`ShareCoordinator`]s, which make no outbound calls.
pub struct ShareStateService;

impl Coordinator for ShareStateService {
    type Machine = ShareCoordinator;
    type Error = ShareError;

    const TOPIC: &'static str = SHARE_STATE_TOPIC;
    const SUBJECT: &'static str = "share groups";
    const REPLICATION_FACTOR_KEY: &'static str = "share.coordinator.state.topic.replication.factor";

    fn error(_: RuntimeError) -> ShareError {
        ShareError::CoordinatorNotAvailable
    }

    fn topic_settings(config: &NodeConfig) -> TopicSettings {
        let config = ShareNodeConfig::of(&config.values);
        TopicSettings {
            partitions: config.state_topic_partitions as usize,
            replication_factor: config.state_topic_replication_factor as usize,
            configs: vec![
                ("cleanup.policy".to_owned(), "compact".to_owned()),
                ("compression.type".to_owned(), "producer".to_owned()),
                ("segment.bytes".to_owned(), config.state_topic_segment_bytes.to_string()),
            ],
        }
    }

    fn create(_: &NodeConfig, _: &Pools) -> ShareCoordinator {
        ShareCoordinator::default()
    }

    async fn perform(&self, _: CallContext, call: Infallible) -> Infallible {
        call
    }

    fn publish_metrics(_: &ShareStateShard) {}
}
