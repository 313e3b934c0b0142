//! Connects the share coordinator to `__share_group_state` and the node's configuration.

use std::convert::Infallible;

use config::{NodeConfig, ShareNodeConfig};
use context::MemoryBudget;
use share_coordinator::{ShareCoordinator, ShareError};

use crate::{CallContext, Coordinator, CoordinatorRuntime, RuntimeError, TopicSettings};

/// The topic that stores the progress of share groups.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// The share coordinators of a shard.
pub type ShareStateShard = CoordinatorRuntime<ShareCoordinator>;

impl Coordinator for ShareCoordinator {
    type Error = ShareError;

    const TOPIC: &'static str = SHARE_STATE_TOPIC;
    const SUBJECT: &'static str = "share groups";
    const REPLICATION_FACTOR_KEY: &'static str = "share.coordinator.state.topic.replication.factor";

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

    fn create(_: &NodeConfig, _: &MemoryBudget) -> Self {
        ShareCoordinator::default()
    }

    async fn perform(_: CallContext<Self>, call: Infallible) -> Infallible {
        call
    }

    fn publish_metrics(_: &ShareStateShard) {}
}

impl From<RuntimeError> for ShareError {
    fn from(_: RuntimeError) -> Self {
        ShareError::CoordinatorNotAvailable
    }
}
