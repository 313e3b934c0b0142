//! Decides whether a data directory may be measured, and finds its device. Writes nothing.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use config::NodeConfig;
use context::SpacePlan;
use rustix::fs::{Access, major, minor};
use rustix::process::{Flock, FlockType, fcntl_getlk};

use crate::cli::check;
use crate::cli::run_node::LOCK_FILE;

const SCRATCH_BYTES_MIN: u64 = 128 << 20;
const SCRATCH_BYTES_MAX: u64 = 1 << 30;
/// This fraction of a volume stays free, or the node's reserve if that is more.
const FREE_SHARE: u64 = 20;

/// Why a directory has no figures. Each message follows the directory's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("is in use by a broker; stop the broker first, or measure it with `millrace perf`")]
    InUse,
    #[error(
        "is nearly full: {free_mib} MiB are free, and measuring needs {needed_mib} MiB; free some space"
    )]
    NearlyFull { free_mib: u64, needed_mib: u64 },
    #[error("is in memory ({0}), where a sync stores nothing; choose a directory on a drive")]
    InMemory(String),
    #[error("cannot be written to: {at}: {source}; choose a directory that this user may write to")]
    Unwritable { at: PathBuf, source: io::Error },
    #[error("is hung or very slow: a probe timed out; look for I/O errors in the kernel's log")]
    TimedOut,
    #[error("was not measured, because slow drives used up the time; measure it alone with --data")]
    Skipped,
    #[error("cannot be measured: {0}")]
    Io(#[from] io::Error),
}

/// Where the temporary files for a data directory go.
#[derive(Clone)]
pub(super) struct Site {
    /// The directory, or its nearest ancestor that exists.
    pub at: PathBuf,
    pub is_ancestor: bool,
    pub device: String,
    pub scratch_bytes: u64,
}

pub(super) fn admit(dir: &Path, config: &NodeConfig, shards: usize) -> Result<Site, Failure> {
    if is_in_use(dir)? {
        return Err(Failure::InUse);
    }
    let at = check::existing_parent(dir).canonicalize()?;
    if let Err(error) = rustix::fs::access(&at, Access::WRITE_OK) {
        return Err(Failure::Unwritable { at, source: error.into() });
    }
    if let Some((_, kind)) = check::mount_of(&at)
        && ["tmpfs", "ramfs", "devtmpfs"].contains(&kind.as_str())
    {
        return Err(Failure::InMemory(kind));
    }
    let space = rustix::fs::statvfs(&at).map_err(io::Error::from)?;
    let [total, free] = [space.f_blocks, space.f_bavail].map(|n| n.saturating_mul(space.f_frsize));
    let reserve = SpacePlan::new(config, shards, total, false).reserve_bytes;
    let scratch_bytes = scratch_bytes(total, free, reserve)?;
    let id = at.metadata()?.dev();
    let numbers = format!("{}:{}", major(id), minor(id));
    let device = whole_device(&Path::new("/sys/dev/block").join(&numbers)).unwrap_or(numbers);
    Ok(Site { at, is_ancestor: !dir.exists(), device, scratch_bytes })
}

/// The size of the temporary files. They leave half of the spare space to other programs.
fn scratch_bytes(total: u64, free: u64, reserve: u64) -> Result<u64, Failure> {
    let kept = reserve.max(total / FREE_SHARE);
    match kept + 2 * SCRATCH_BYTES_MIN {
        needed if free < needed => {
            Err(Failure::NearlyFull { free_mib: free >> 20, needed_mib: needed >> 20 })
        }
        _ => Ok(SCRATCH_BYTES_MAX.min((free - kept) / 2)),
    }
}

/// Whether a broker has locked `dir`, or a data directory that contains it.
pub(super) fn is_in_use(dir: &Path) -> io::Result<bool> {
    let real = check::existing_parent(dir).canonicalize()?;
    let mut enclosing = real.ancestors().filter(|it| it.join("meta.properties").exists());
    enclosing.try_fold(is_locked(dir)?, |found, it| Ok(found || is_locked(it)?))
}

/// Kafka holds a POSIX lock, and Millrace holds an `flock`, which can only be tested by taking it.
fn is_locked(dir: &Path) -> io::Result<bool> {
    match File::open(dir.join(LOCK_FILE)) {
        Ok(file) => Ok(fcntl_getlk(&file, &Flock::from(FlockType::ReadLock))?.is_some()
            || matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// The name of the drive under a partition or a logical volume, given its directory in sysfs.
fn whole_device(entry: &Path) -> Option<String> {
    let entry = entry.canonicalize().ok()?;
    let lower = Vec::from_iter(fs::read_dir(entry.join("slaves")).into_iter().flatten().flatten());
    match lower.as_slice() {
        [only] => whole_device(&only.path()),
        _ if entry.join("partition").exists() => whole_device(entry.parent()?),
        _ => Some(entry.file_name()?.to_string_lossy().into_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_files_leave_the_reserve_and_a_twentieth_of_the_volume_free() {
        let mib = |total: u64, free: u64, reserve: u64| {
            scratch_bytes(total << 20, free << 20, reserve << 20).ok().map(|bytes| bytes >> 20)
        };
        assert_eq!([mib(2_000, 511, 256), mib(2_000, 512, 256)], [None, Some(128)]);
        assert_eq!([mib(100_000, 5_000, 256), mib(100_000, 9_000, 256)], [None, Some(1_024)]);
    }

    #[test]
    fn a_volume_on_one_drive_is_that_drive_and_an_array_is_its_own() {
        let sys = tempfile::tempdir().unwrap();
        let at = |path: &str| sys.path().join(path);
        for dir in ["sda/sda1/partition", "dm-0/slaves", "md0/slaves/sdb", "md0/slaves/sdc"] {
            fs::create_dir_all(at(dir)).unwrap();
        }
        std::os::unix::fs::symlink(at("sda/sda1"), at("dm-0/slaves/sda1")).unwrap();
        let names = ["sda/sda1", "dm-0", "md0"].map(|entry| whole_device(&at(entry)).unwrap());
        assert_eq!(names, ["sda", "sda", "md0"]);
    }
}
