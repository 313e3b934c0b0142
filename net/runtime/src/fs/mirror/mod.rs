//! Mirrored directories: one flat directory with identical copies on several drives.
//!
//! While a [`Mirror`] is mounted at a path, every operation of this module's parent on a file in
//! that path goes to all copies, and completes when all of them have. The WAL and the checkpoint
//! therefore need not know that they are mirrored. A mirror belongs to the shard that mounted it.
//!
//! Invariants:
//! - A copy on which an operation fails is dropped if the operation succeeded on a complete copy.
//!   Otherwise the caller gets the error, as from a plain directory.
//! - A complete copy holds one empty file `copy-<generation>`. After a copy was dropped, no
//!   operation succeeds before the remaining copies durably have a higher generation. So every copy
//!   of the highest generation holds all that was reported as durable, unless it was changed from
//!   outside. Only the owner of the files can tell that, by comparing the copies before it mounts them.
//!
//! | file | job |
//! |---|---|
//! | `copies.rs` | the copies of a mirror, and one operation on all of them |
//! | `equalize.rs` | making the copies equal before they are mounted |
//! | `marker.rs` | the generation of a copy on disk |
//! | `mount.rs` | which paths are mirrored |
//! | `names.rs` | operations on names |
//! | `open_file.rs` | an open file |
//! | `resync.rs` | adding a copy while the mirror is in use |

mod copies;
mod equalize;
mod marker;
mod mount;
mod names;
mod open_file;
mod resync;

pub use copies::Mirror;
pub use equalize::{EqualizeError, equalize};
pub use marker::{copy_generation, mark_as_copy, remove_copy};
pub(super) use mount::mirror_of_file;
pub use mount::{MountedMirror, mirror_at, path_of_copy};
pub(super) use open_file::{Access, MirroredFile};
