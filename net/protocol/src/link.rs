//! Millrace's extension for managing links, as a config resource whose name is the link's.
//!
//! IncrementalAlterConfigs performs the operation that [`OPERATION`] names; its other keys are the
//! arguments. DescribeConfigs reports one link, or all for an empty name. Such a request has exactly
//! one resource.

/// The config resource type, far from Kafka's own.
pub const RESOURCE_TYPE: i8 = 76;

/// `create` or `update` with settings, `promote`, or `delete`.
pub const OPERATION: &str = "operation";
/// Names a topic to promote; it may repeat. In a status: `NAME STATE [REASON]`.
pub const TOPIC: &str = "topic";
/// Promotes without the source's records, or deletes a link with its unpromoted topics.
pub const FORCE: &str = "force";

/// In a status: `active` or `promoted`.
pub const STATE: &str = "state";
/// In a status: the id of the source cluster.
pub const SOURCE_CLUSTER_ID: &str = "source.cluster.id";
/// In a status: a problem of the last sync; it may repeat.
pub const NOTICE: &str = "notice";
/// In a status: the next partition of the last topic, as `END SOURCE_END [ERROR]`; -1 is unknown.
pub const PARTITION: &str = "partition";
