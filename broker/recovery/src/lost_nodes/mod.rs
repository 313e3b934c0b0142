//! The recovery from lost nodes, while the metadata quorum has a majority without them.
//!
//! An operator's request arrives from a client, or through a file (`quorum/requests.rs`). Both take
//! the same steps, which `steps.rs` has. `report.rs` describes the plan.

mod report;
mod steps;

pub use steps::{LostNodes, PreparedRecovery, RecoveryOptions};
