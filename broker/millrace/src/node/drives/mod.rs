//! A node with several drives: finding them, mirroring WALs on them, and following their failures.
//!
//! Each shard's WAL and checkpoint are mirrored on two drives (`runtime::fs::Mirror`). A failed drive
//! therefore takes no vote and no acknowledged entry with it, and Raft never notices. The rejected
//! alternative, one copy and a replica that rejoins without its state, would also lose the newest
//! records of unreplicated partitions on the healthy drives, and a single node's metadata.
//!
//! | file | job |
//! |---|---|
//! | `inspection.rs` | what a directory holds, and whether it can be written |
//! | `survey.rs` | the newest manifest and the newest copy of each WAL; writes nothing |
//! | `copy_choice.rs` | compares the copies of a WAL before any is overwritten; writes nothing |
//! | `opening.rs` | opens the directories at startup |
//! | `drive_set.rs` | admits and fails drives, and stores the manifest |
//! | `streams.rs` | keeps the copies of a shard's WAL |
//! | `probe.rs` | tests one drive, on a thread of its own |
//! | `monitor.rs` | takes failed drives offline, and admits returned and replaced ones |
//! | `sole_drive.rs` | stops a node with one drive if that vanishes |
//! | `history.rs` | has the cluster remember failures, to reject a start from a stale drive |

mod copy_choice;
mod drive_set;
mod history;
mod inspection;
mod monitor;
mod opening;
mod probe;
mod sole_drive;
mod streams;
mod survey;

pub(super) use drive_set::DriveSet;
pub(super) use history::check_history;
pub(super) use monitor::start_monitor;
pub(super) use opening::open;
pub(super) use sole_drive::watch_sole_drive;
pub(super) use streams::{Streams, WalCopies};
pub(super) use survey::{Survey, locate_drives, locate_streams};
