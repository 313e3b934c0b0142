//! Partition directories that belong to no partition of this node.
//!
//! | file | job |
//! |---|---|
//! | `scan.rs` | finds them at a start, and on a drive that returns |
//! | `list.rs` | lists and counts those that are kept, and deletes one on request |
//! | `unconfirmed.rs` | compares a stray with the committed log, then deletes or keeps it |
//! | `sample.rs` | reads the batches that are compared |
//! | `torn.rs` | compares the bytes of one whose last batch cannot be found |
//! | `marked.rs` | looks for the offsets of its unrepairable segments on other nodes |

mod list;
mod marked;
mod sample;
mod scan;
mod torn;
mod unconfirmed;

pub(crate) use list::StrayCounter;
pub use list::{Stray, delete_stray, list_strays};
pub use local_store::log::UNCOMMITTED_PREFIX;
pub use scan::{ReassignedDirs, StrayDirs, partition_of};
pub(crate) use unconfirmed::UnconfirmedStrays;
