//! The drives of a node: the directories of `log.dirs`, identified by their directory ids.
//!
//! | file | job |
//! |---|---|
//! | `drive.rs` | one drive and its state |
//! | `table.rs` | all drives of the node, the choice among them, and the requested moves |
//! | `catalog.rs` | what every drive stores about the others |

mod catalog;
mod drive;
mod table;

pub use catalog::{Catalog, CatalogEntry};
pub use drive::{Drive, DriveLease, DriveState};
pub use table::{Drives, RequestedMove};
