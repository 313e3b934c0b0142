//! The rules of a cluster's health, for `millrace cluster health`, the console and the metrics.
//!
//! Every node applies them, because health matters most while there is no controller.
//!
//! - `assessment.rs`: turns an image and the responses of the nodes into a [`Report`];
//! - `availability.rs`: the nodes and partitions that are down, and the step that brings them back;
//! - `drives.rs`: the drives that are hung, failed or full;
//! - `intent.rs`: voters, replicas, racks and classes that differ from what was asked for;
//! - `names.rs`: how messages name nodes and partitions;
//! - `service.rs`: the first line, which says whether clients are served.

mod assessment;
mod availability;
mod drives;
mod intent;
mod names;
mod report;
mod service;

pub use assessment::{NodeState, Survey, assess};
pub use availability::{Availability, CUT_CONNECTIONS, PartitionHealth, Replicas, WAITING_GROUPS};
pub use drives::{DrivesByNode, FAILED_DISKS, FULL_DISKS, SLOW_DISKS, STALLED_DISKS};
pub use names::Hosts;
pub use report::{AffectedDrive, Finding, Report, Summary};
pub use service::{Served, Service, TopicService, Topics};
