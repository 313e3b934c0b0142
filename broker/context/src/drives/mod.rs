//! The drives of a node: the directories of `log.dirs`, identified by their directory ids.
//!
//! | file | job |
//! |---|---|
//! | `drive.rs` | one drive and its state |
//! | `table.rs` | all drives of the node, the choice among them, and the requested relocations |
//! | `manifest.rs` | what every drive stores about the others |

mod drive;
mod manifest;
mod table;

pub use drive::{Drive, DriveLease, DriveState};
pub use manifest::{Manifest, ManifestEntry};
pub use table::{Drives, RequestedRelocation};
