//! Millrace's extension for maintenance and the leaders of single partitions, as a config resource.
//!
//! | request | resource name | keys |
//! |---|---|---|
//! | IncrementalAlterConfigs | a node id | [`MAINTENANCE`], or [`TOPIC`] and [`PARTITION`] |
//! | DescribeConfigs | a node id | [`MAINTENANCE`], and the keys from [`PARTITIONS_LED`] on |
//! | DescribeConfigs | empty | [`NODE_IN_MAINTENANCE`], [`METADATA_LEADER`], [`FORMAT_VERSION`] |
//! | DescribeConfigs | [`PINS`] | each pinned topic, with its racks separated by commas |
//!
//! Such a request has exactly one resource.

/// The config resource type, far from Kafka's own.
pub const RESOURCE_TYPE: i8 = 77;

/// The name of the resource that lists the topics whose leaders are pinned to racks.
pub const PINS: &str = "pins";

/// `true` or `false`: whether the node is in maintenance.
pub const MAINTENANCE: &str = "maintenance";
/// The topic of a partition that the node is to lead.
pub const TOPIC: &str = "topic";
/// The index of that partition.
pub const PARTITION: &str = "partition";

/// The id of a node in maintenance; it may repeat.
pub const NODE_IN_MAINTENANCE: &str = "node.in.maintenance";
/// The id of the metadata leader, if one is known.
pub const METADATA_LEADER: &str = "metadata.leader";
/// The finalized format version.
pub const FORMAT_VERSION: &str = "format.version";

/// How many partitions the node has yet to give up.
pub const PARTITIONS_LED: &str = "partitions.led";
/// `true` if it has yet to give up the metadata group.
pub const LEADS_METADATA: &str = "leads.metadata";
/// `true` if it is one of fewer than three metadata voters.
pub const NEEDED_BY_QUORUM: &str = "needed.by.quorum";
/// A partition of the node that tolerates the loss of no replica; it may repeat.
pub const INTOLERANT_PARTITION: &str = "intolerant.partition";
/// The majority that stopping the node would cost now, as a sentence; absent if there is none.
pub const OBSTACLE: &str = "obstacle";
