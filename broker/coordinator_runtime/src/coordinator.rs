//! [`Coordinator`]: what connects a pure state machine to a node.

use std::time::Duration;

use config::NodeConfig;
use context::pools::Pools;
use coordinator_core::StateMachine;
use metadata::PartitionId;

use crate::CoordinatorRuntime;

/// A request to the state machine of `S`.
pub(crate) type RequestOf<S> = <<S as Coordinator>::Machine as StateMachine>::Request;
/// A response of the state machine of `S`.
pub(crate) type ResponseOf<S> = <<S as Coordinator>::Machine as StateMachine>::Response;
/// An outbound call of the state machine of `S`.
pub(crate) type CallOf<S> = <<S as Coordinator>::Machine as StateMachine>::Call;

/// A type of state machine with its internal topic, its configuration and its outbound calls. Each
/// shard has one value, which holds what those calls use.
#[allow(async_fn_in_trait, reason = "the futures never leave their shard")]
pub trait Coordinator: Sized + 'static {
    /// The state of one partition of the topic.
    type Machine: StateMachine;
    /// The error of a request that the state machine did not respond to.
    type Error: Send + 'static;

    /// The internal topic that stores the state.
    const TOPIC: &'static str;
    /// What the coordinator serves, as a plural noun for log messages.
    const SUBJECT: &'static str;
    /// The config key of [`TopicSettings::replication_factor`].
    const REPLICATION_FACTOR_KEY: &'static str;

    /// Converts the reason for which the state machine did not respond.
    fn error(error: RuntimeError) -> Self::Error;

    /// How the topic is created.
    fn topic_settings(config: &NodeConfig) -> TopicSettings;

    /// Creates a state machine that is ready to replay its partition.
    fn create(config: &NodeConfig, pools: &Pools) -> Self::Machine;

    /// The timeout of requests with [`coordinator_core::RequestPolicy::has_commit_timeout`].
    fn commit_timeout(config: &NodeConfig) -> Duration {
        config.offsets_commit_timeout
    }

    /// Performs an outbound call. The future is dropped if the state machine is unloaded.
    async fn perform(
        &self,
        context: CallContext,
        call: CallOf<Self>,
    ) -> <Self::Machine as StateMachine>::CallResult;

    /// Logs the state changes of the event that was just handled.
    fn log_changes(_machine: &mut Self::Machine) {}

    /// Updates the shard's gauges; called whenever the runtime's timer wakes.
    fn publish_metrics(runtime: &CoordinatorRuntime<Self>);
}

/// The layout of an internal topic.
#[derive(Clone, Debug)]
pub struct TopicSettings {
    pub partitions: usize,
    /// The topic has fewer replicas while the cluster has fewer nodes.
    pub replication_factor: usize,
    pub configs: Vec<(String, String)>,
}

/// The state machine that makes an outbound call.
#[derive(Clone, Copy, Debug)]
pub struct CallContext {
    pub partition: PartitionId,
    /// The partition's leader epoch, which Kafka calls the coordinator epoch.
    pub leader_epoch: i32,
}

/// Why a request got no response from a state machine. Clients retry after each of these.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuntimeError {
    #[error("another node is the coordinator")]
    NotCoordinator,
    #[error("the coordinator is loading its partition")]
    LoadInProgress,
    /// The write queue is full, or the request timed out and may still take effect.
    #[error("the coordinator is temporarily unable to write")]
    NotAvailable,
}
