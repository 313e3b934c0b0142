//! Files of a shard.
//!
//! Nothing here blocks the shard: cached data is read with one system call, and everything else
//! goes through io_uring or a helper thread. [`File`] uses the page cache. To survive a power cut,
//! its content needs `sync_data`, and a new or renamed file also needs [`sync_dir`];
//! [`FileSystem::sync`] does both for many files at once. [`DirectFile`] bypasses the page cache,
//! and its writes are durable when they return.
//!
//! Operations that occupy a drive wait in its queue, by their [`IoClass`].

mod aligned_buf;
mod blocks;
mod direct_file;
mod file;
mod file_system;
mod mirror;
mod names;
mod pieces;
mod queue;
mod slab;
mod slab_remainders;

pub use aligned_buf::{ALIGNMENT, AlignedBuf};
pub use blocks::read_blocks;
pub(crate) use direct_file::Fill;
pub use direct_file::{DirectFile, WriteBackend};
pub use file::{FailedSync, File, OpenOptions, PageCache, TRUNCATION_BYTES};
pub use file_system::FileSystem;
pub use mirror::{
    EqualizeError, Mirror, MountedMirror, copy_generation, equalize, mark_as_copy, mirror_at,
    path_of_copy, remove_copy,
};
pub use names::{
    DirEntry, DiskSpace, allocate, create_dir_all, disk_space, exists, free_front, inode,
    is_mount_point, is_only_name, make_private, read, read_dir, remove_dir_all, remove_file,
    rename, rename_if, sync_dir, temp_path, write_atomic, write_temp_file,
};
pub(crate) use pieces::Pieces;
pub(crate) use queue::{BULK_BYTES_MIN, DriveQueue, Transfer};
pub use queue::{
    ClassStats, DriveProgress, DriveStats, DriveWatch, IoClass, SmallCommit, drive_progress,
    drive_stats,
};
pub use slab::SLAB_BYTES;
#[cfg(not(simulation))]
pub(crate) use slab::{Mapping, slabs_taken, with_free_slabs};
pub use slab_remainders::SlabRemainders;
