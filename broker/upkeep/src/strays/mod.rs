//! Partition directories that belong to no partition of this node.
//!
//! | file | job |
//! |---|---|
//! | `scan.rs` | finds them at a start, and on a drive that returns |
//! | `list.rs` | lists and counts those that are kept, and deletes one on request |
//! | `unconfirmed.rs` | has each stray in doubt compared, then deletes or keeps it |
//! | `comparison.rs` | compares a stray's contents with the partition's batches, without I/O |
//! | `committed.rs` | reads those batches, from this node's replica or from the others |

mod committed;
mod comparison;
mod list;
mod scan;
mod unconfirmed;

pub(crate) use committed::CommittedReader;
pub(crate) use list::StrayCounter;
pub use list::{Stray, delete_stray, list_strays};
pub use local_store::log::UNCOMMITTED_PREFIX;
pub use scan::{ReassignedDirs, StrayDirs, partition_of};
pub(crate) use unconfirmed::UnconfirmedStrays;
