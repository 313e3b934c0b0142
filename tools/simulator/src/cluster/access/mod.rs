//! Creates and deletes ACLs, role members, SCRAM users and quotas during faults, with an authorizer
//! on. A produce quota also applies to the producers of the other workloads.
//!
//! Checks that a node serves no request before it has the changes that were acknowledged when it
//! started, and that in the end every node has and enforces all of them.

mod subject;
mod workload;

pub use subject::{Kind, Subject, apply, exists};
pub use workload::{PROPERTIES, check, start};
