//! The faults of a simulated disk.

use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::disk::{Disk, Inode};

/// How often an operation that hangs checks whether the disk has returned.
const HANG_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A sync with more time left ends early if the disk recovers.
const SLOW_SYNC_MIN: Duration = Duration::from_secs(1);

/// How a node's disk behaves. The default is a healthy disk that forgets unsynced data when the
/// power is cut.
#[derive(Clone, Debug)]
pub struct DiskFaults {
    /// How long an operation takes: reads, writes to the page cache, syncs and durable writes.
    pub read: Range<Duration>,
    /// See `read`.
    pub write: Range<Duration>,
    /// See `read`.
    pub sync: Range<Duration>,
    /// The probability that an operation stalls for `stall_time`.
    pub stall: f64,
    /// See `stall`.
    pub stall_time: Duration,
    /// Operations on the paths with this pattern ([`FaultRule`]) do not end until it is removed.
    pub hung: Option<&'static str>,
    /// The paths with this pattern complete so many more operations, reads included. All later ones
    /// fail.
    pub dying: Option<(&'static str, u64)>,
    /// The probability that a read, a write or a sync fails.
    pub read_error: f64,
    /// See `read_error`.
    pub write_error: f64,
    /// See `read_error`.
    pub sync_error: f64,
    /// The probability that an unsynced sector survives a power cut.
    pub keep_unsynced_sector: f64,
    /// The probability that a lost sector is torn instead, keeping a prefix of the new bytes.
    pub tear_sector: f64,
    /// The probability that an unsynced directory change survives a power cut.
    pub keep_unsynced_name: f64,
    /// Names become durable in order and with any sync, as on ext4 and XFS.
    pub ordered_metadata: bool,
    /// The bandwidth of each drive; `None` if the size of an operation does not matter.
    pub bytes_per_second: Option<u64>,
    /// Bytes of file content the disk holds.
    pub capacity: u64,
    /// Directories that are file systems of their own, each with its capacity.
    pub volumes: Vec<(PathBuf, u64)>,
    /// Rules that apply every time, whatever their `times`, until they are removed from here.
    pub permanent: Vec<FaultRule>,
}

impl Default for DiskFaults {
    fn default() -> Self {
        let us = Duration::from_micros;
        DiskFaults {
            read: us(20)..us(150),
            write: us(1)..us(20),
            sync: us(50)..us(1500),
            stall: 0.0,
            stall_time: Duration::from_millis(500),
            hung: None,
            dying: None,
            read_error: 0.0,
            write_error: 0.0,
            sync_error: 0.0,
            keep_unsynced_sector: 0.5,
            tear_sector: 0.3,
            keep_unsynced_name: 0.5,
            ordered_metadata: false,
            bytes_per_second: None,
            capacity: super::disk::UNLIMITED,
            volumes: Vec::new(),
            permanent: Vec::new(),
        }
    }
}

/// A kind of operation on a disk.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum DiskOperation {
    /// Reading bytes.
    Read,
    /// Writing bytes, also durably.
    Write,
    /// Syncing a file, and the durable part of a durable write.
    Sync,
    /// Creating, renaming, removing and syncing directory entries; opening and truncating files.
    Name,
}

/// Makes operations on some paths fail.
///
/// A pattern is matched against the whole path; an open file has the path that it was last renamed
/// to. A pattern without `*` must be a substring. With `*`, its parts must occur in order, the last
/// one at the end (`wal/`, `*.log`, `*/orders-*/*.index`).
#[derive(Clone, Debug)]
pub struct FaultRule {
    /// The pattern of the affected paths.
    pub path: String,
    /// The affected kind of operation.
    pub operation: DiskOperation,
    /// The error that they return.
    pub error: io::ErrorKind,
    /// How many operations fail before the rule is removed.
    pub times: u32,
}

impl FaultRule {
    pub(super) fn failure(&self, path: &Path) -> io::Error {
        let message = format!("injected into {:?} of {}", self.operation, path.display());
        io::Error::new(self.error, message)
    }

    pub(super) fn covers(&self, operation: DiskOperation, path: &Path) -> bool {
        self.operation == operation && matches(&self.path, &path.to_string_lossy())
    }
}

impl Disk {
    /// Makes reads of the sector with this byte of a file fail, until the sector is written.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn make_unreadable(&mut self, path: &Path, byte: u64) {
        match self.find(path).as_deref() {
            Ok(Inode::File(data)) => data.borrow_mut().make_unreadable(byte),
            _ => panic!("{} is no file", path.display()),
        }
    }

    /// Counts an operation against [`DiskFaults::dying`], and fails it if none is left.
    pub(super) fn approach_death(&mut self, path: &Path) -> io::Result<()> {
        if let Some((pattern, left)) = &mut self.faults_mut().dying
            && matches(pattern, &path.to_string_lossy())
        {
            *left = left.checked_sub(1).ok_or_else(|| io::Error::other("the drive is dead"))?;
        }
        Ok(())
    }
}

/// Returns once [`DiskFaults::hung`] does not cover `path`.
pub(super) async fn wait_while_hung(disk: &RefCell<Disk>, path: &Path) {
    let covers = |pattern| matches(pattern, &path.to_string_lossy());
    while disk.borrow().faults().hung.is_some_and(covers) {
        crate::time::sleep(HANG_POLL_INTERVAL).await;
    }
}

/// Whether `path` matches `pattern`; see [`FaultRule`].
pub(super) fn matches(pattern: &str, path: &str) -> bool {
    if !pattern.contains('*') {
        return path.contains(pattern);
    }
    let mut rest = path;
    let parts: Vec<&str> = pattern.split('*').collect();
    let (last, parts) = parts.split_last().expect("split gives at least one part");
    for part in parts {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last)
}

/// Waits for most of a very slow sync, and returns the nanoseconds that are left. Disks that recover
/// together thus do so at the same time, whenever their syncs began.
pub(super) async fn wait_while_slow(disk: &RefCell<Disk>, sync_ns: u64) -> u64 {
    let mut left = Duration::from_nanos(sync_ns);
    while left > SLOW_SYNC_MIN {
        crate::time::sleep(HANG_POLL_INTERVAL).await;
        left = (left - HANG_POLL_INTERVAL).min(disk.borrow().faults().sync.end);
    }
    left.as_nanos() as u64
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn patterns_match_as_documented() {
        assert!(matches("wal/", "/data/wal/0"));
        assert!(!matches("wal/", "/data/log/0"));
        assert!(matches("*.log", "/data/t-0/000.log"));
        assert!(!matches("*.log", "/data/t-0/000.log.tmp"));
        assert!(matches("*/orders-*/*.index", "/data/orders-3/0.index"));
        assert!(!matches("*/orders-*/*.index", "/data/bills-3/0.index"));
    }
}
