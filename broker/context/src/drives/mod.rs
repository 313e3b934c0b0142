//! The drives of a node: the directories of `log.dirs`, identified by their directory ids.
//!
//! | file | job |
//! |---|---|
//! | `drive.rs` | one drive and its state |
//! | `probe_status.rs` | what the probe of a drive has found, and its deadline |
//! | `table.rs` | all drives of the node, the choice among them, and the requested relocations |
//! | `locks.rs` | the lock of each drive that is in use |
//! | `manifest.rs` | what every drive stores about the others |

mod drive;
mod locks;
mod manifest;
mod probe_status;
mod table;

pub use drive::{Drive, DriveLease, DriveState, Space};
pub use locks::{DriveLocks, LOCK_FILE, LockError};
pub use manifest::{Manifest, ManifestEntry};
pub use probe_status::{DriveCondition, ProbeFault, ProbeLag, ProbeStatus};
pub use table::{Drives, RequestedRelocation};
