//! The replicas' side of a reassignment. The metadata leader drives it, and
//! `broker/cluster/src/reassignment` describes the protocol.
//!
//! | file | job |
//! |---|---|
//! | `copying.rs` | copies partitions to the adding replicas, in rounds |
//! | `sealing.rs` | serves the calls of the driver: progress, seals and the last round |
//! | `unclean.rs` | serves the calls of unclean elections |
//! | `downloads.rs` | extends elected replicas from the object store |
//! | `verification.rs` | reads the replicas that remain after a shrink |

mod copying;
mod downloads;
mod sealing;
mod unclean;
mod verification;

pub(crate) use copying::AddingReplicas;
pub use downloads::ElectedReplica;
pub(crate) use sealing::SealResponder;
pub(crate) use unclean::UncleanResponder;
