//! Millrace's extension for managing links, as a config resource whose name is the link's.
//!
//! IncrementalAlterConfigs performs the operation that [`OPERATION`] names; its other keys are the
//! arguments. DescribeConfigs reports one link, or all for an empty name. Such a request has exactly
//! one resource.
//!
//! `reverse` performs one step, and is repeated until its [`STATE`] is final. Its response has
//! further resources after the first, each with a key as its name and a value as its message.

/// The config resource type, far from Kafka's own.
pub const RESOURCE_TYPE: i8 = 76;

/// `create`, `update` or `reverse` with settings, `promote`, or `delete`.
pub const OPERATION: &str = "operation";
/// Names a topic to promote; it may repeat. In a status: `NAME STATE [REASON]`. In a reversal:
/// `NAME continue|replace|keep`.
pub const TOPIC: &str = "topic";
/// Promotes without the source's records, or deletes a link with its unpromoted topics.
pub const FORCE: &str = "force";

/// In a status: `active`, `reversing` or `promoted`. In a reversal: `planned`, `refused`, `stopped`,
/// `unconfirmed` or `reversed`.
pub const STATE: &str = "state";
/// In a status: the id of the source cluster.
pub const SOURCE_CLUSTER_ID: &str = "source.cluster.id";
/// In a status: a problem of the last sync; it may repeat.
pub const NOTICE: &str = "notice";
/// In a status: the next partition of the last topic, as `END SOURCE_END [ERROR]`; -1 is unknown.
pub const PARTITION: &str = "partition";

/// Makes a reversal only report what it would do.
pub const DRY_RUN: &str = "dry.run";
/// Lets a reversal go on although it has found records that the source lacks.
pub const ALLOW_DATA_LOSS: &str = "allow.data.loss";
/// In a reversal: identifies its [`LOST`] ranges. They are discarded only by a request that repeats it.
pub const DIGEST: &str = "digest";
/// In a reversal: `true` while it keeps the topics read-only without mirroring them.
pub const STOPPED: &str = "stopped";
/// In a reversal: `TOPIC PARTITION FIRST LAST`, offsets with records that the source lacks. A
/// partition may have several.
pub const LOST: &str = "lost";
/// In a reversal: `TOPIC PARTITION FIRST LAST`, offsets that the source copied and has deleted since.
pub const EXPIRED: &str = "expired";
/// In a reversal: `KIND ACTION HERE SOURCE NAME`, separated by tabs, for an access rule, config,
/// partition count or group offset that differs. A site that lacks it has an empty value.
pub const DIFFERENCE: &str = "difference";
/// In a reversal: the number of differences that did not fit into the response.
pub const UNLISTED: &str = "unlisted";
/// In a `planned` or `refused` reversal: why it would fail even with [`ALLOW_DATA_LOSS`].
pub const OBSTACLE: &str = "obstacle";

/// A resource name that no link can have. With a cluster id as its key, DescribeConfigs returns the
/// readable topics that were promoted from that cluster: a [`TOPIC`] `NAME ID SOURCE_ID
/// MAY_LACK_TOMBSTONES`, followed by a [`PARTITION`] `END STABLE [LAST_BATCH]` for each partition.
pub const PROMOTIONS: &str = "/promotions";
/// Another such name. Each key `TOPIC_ID PARTITION OFFSET BYTES` returns a summary of the batches
/// there (`broker/cluster_link/src/reversal/listing.rs`), or null if it is not available now.
pub const BATCHES: &str = "/batches";
