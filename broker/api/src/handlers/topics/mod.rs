//! Topic names, replica placement, and the requests that create, grow and delete topics.
//!
//! Validation runs on the metadata shard against the latest image, with all topics of a request in
//! one change: the valid ones take effect together, and each invalid one gets its own error.
//! Source: Kafka's `ControllerApis` and `ReplicationControlManager`.

pub mod alter_reassignments;
pub(super) mod api_error;
mod assignment;
mod auto_create;
pub(crate) mod auto_creations;
mod balancing;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_topics;
mod limits;
pub mod list_reassignments;
mod name;
pub(crate) mod partition_limit;
mod reassignment_pieces;
#[cfg(test)]
mod reassignment_tests;
#[cfg(test)]
mod tests;

pub use auto_create::auto_create;
pub use limits::NEW_PARTITIONS_MAX;
pub use name::{echoed_name, is_valid_name};

use api_error::ApiError;
use limits::leader_wait_timeout;
