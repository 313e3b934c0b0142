//! Millrace's extension for the object store of tiered storage, as a config resource without a name.
//!
//! IncrementalAlterConfigs performs the operation that [`OPERATION`] names; its other keys are the
//! arguments. DescribeConfigs lists the unknown objects that the receiving node has found. Such a
//! request has exactly one resource.

/// The config resource type, far from Kafka's own.
pub const RESOURCE_TYPE: i8 = 79;

/// [`CONFIRM`] or [`CLEAN`].
pub const OPERATION: &str = "operation";
/// Accepts the store as the cluster's own, although it lacks objects.
pub const CONFIRM: &str = "confirm";
/// Deletes those of the given objects that the receiving node reports as unknown.
pub const CLEAN: &str = "clean";

/// If `true`, a confirmation also takes the directory from another history.
pub const FORCE: &str = "force";
/// The directory of an unknown segment or topic in the store; it may repeat.
pub const OBJECT: &str = "object";
/// The most objects in one request or response.
pub const OBJECTS_MAX: usize = 10_000;
