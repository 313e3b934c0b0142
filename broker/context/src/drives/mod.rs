//! The drives of a node: the directories of `log.dirs`, identified by their directory ids.
//!
//! | file | job |
//! |---|---|
//! | `drive.rs` | one drive and its state |
//! | `table.rs` | all drives of the node, the choice among them, and the requested relocations |
//! | `locks.rs` | the lock of each drive that is in use |
//! | `manifest.rs` | what every drive stores about the others |

mod drive;
mod locks;
mod manifest;
mod table;

pub use drive::{Drive, DriveLease, DriveState};
pub use locks::{DriveLocks, LOCK_FILE, LockError};
pub use manifest::{Manifest, ManifestEntry};
pub use table::{Drives, RequestedRelocation};
