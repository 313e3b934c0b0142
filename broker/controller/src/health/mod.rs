//! The rules of a cluster's health, for `millrace cluster health`, the console and the metrics.
//!
//! Every node applies them, because health matters most while there is no controller.
//!
//! - `assessment.rs`: turns an image and the responses of the nodes into a [`Report`];
//! - `availability.rs`: the nodes and partitions that are down, and the step that brings them back;
//! - `intent.rs`: voters, replicas, racks and classes that differ from what was asked for.

mod assessment;
mod availability;
mod intent;
mod report;

pub use assessment::{NodeState, Survey, assess};
pub use availability::{
    Availability, CUT_CONNECTIONS, FULL_DISKS, PartitionHealth, Replicas, WAITING_GROUPS,
};
pub use report::{Finding, Report, Summary};
