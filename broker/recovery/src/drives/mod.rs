//! The replicas of a shard on a node with several drives.
//!
//! Lives on: every shard. A replica's drive is independent of its shard and of the drives that hold
//! that shard's WAL. The checkpoint names it by directory id, and decides between two directories
//! of one partition. Shard 0 finds failed drives (`broker/millrace/src/node/drives`).
//!
//! Invariants:
//! - A replica whose drive is not online is offline, or is about to be taken offline.
//! - A replica gives up its segments only if another replica is in sync, if they hold no records,
//!   or if the operator has set `millrace.log.dirs.discard.lost`.
//! - A directory is deleted only after a checkpoint that names another one.
//!
//! | file | job |
//! |---|---|
//! | `failure.rs` | takes the replicas of a failed drive offline |
//! | `refill.rs` | decides whether and where an offline replica is rebuilt |
//! | `stray_peers.rs` | finds the node whose strays have the records that all replicas have lost |
//! | `relocation.rs` | relocates replicas between drives |
//! | `leftovers.rs` | deletes the directories that replicas have left behind |
//! | `needed.rs` | what keeps a drive without replicas from being removed |

mod failure;
mod leftovers;
mod needed;
mod refill;
mod relocation;
mod stray_peers;

pub(crate) use failure::DriveFailures;
pub use leftovers::Leftovers;
pub use needed::{DriveContents, Need};
pub(crate) use refill::{LOST, Readiness, Refill};
pub(crate) use relocation::Relocator;
