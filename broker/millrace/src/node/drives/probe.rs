//! The probe of one drive, on a thread of its own. Nothing else tests a drive that is online.
//!
//! Writes to open files still succeed after their directory was removed or unmounted, so a drive is
//! checked by name: its `meta.properties` must have its id, and a file must accept a synced write.
//! The probe only publishes a [`ProbeStatus`]. `monitor.rs` and `sole_drive.rs` act on its faults,
//! and `broker/cluster/src/watchdog.rs` on its deadline.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use context::data_dir::{META_PROPERTIES, parse_identity};
use context::drives::{Drive, ProbeFault, ProbeStatus};
use context::{DiskLag, Formation, NodeContext, stream_dir};
use runtime::fs::{self, File, OpenOptions};
use runtime::probe::{Probe, ProbeFiles};

use super::inspection::{PROBE_CONTENT, is_shortage, probe_file};

pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Every so many checks include a synced write. If all disks hang, an idle node must show that
/// before a busy one gives up its leaderships.
const CHECKS_PER_WRITE: u32 = 4;

/// Probes a drive until it is dropped.
pub(super) struct DriveProbe {
    drive: Arc<Drive>,
    status: Arc<ProbeStatus>,
    _thread: Probe,
}

impl DriveProbe {
    pub async fn start(node: &Arc<NodeContext>, drive: &Arc<Drive>) -> io::Result<DriveProbe> {
        let identity = File::open(drive.path.join(META_PROPERTIES), &OpenOptions::READ).await;
        let status = Arc::new(ProbeStatus::new(identity.and_then(|it| it.watch_drive()).ok()));
        let wal = stream_dir(&drive.path, 0);
        let sole_wal = match node.drives.is_several() {
            true => None,
            false => Some((fs::inode(&wal).await.ok(), wal)),
        };
        let mut checks = Checks {
            node: node.clone(),
            drive: drive.clone(),
            status: status.clone(),
            sole_wal,
            since_write: 0,
            writes_completed: 0,
        };
        let thread = Probe::start(CHECK_INTERVAL, async move |files| checks.run(files).await)?;
        drive.set_probe(Some(status.clone()));
        Ok(DriveProbe { drive: drive.clone(), status, _thread: thread })
    }

    pub fn fault(&self) -> Option<ProbeFault> {
        self.status.fault()
    }

    pub fn is_hung(&self) -> bool {
        self.status.is_hung()
    }
}

impl Drop for DriveProbe {
    fn drop(&mut self) {
        self.drive.set_probe(None);
    }
}

/// The state of the probe's thread.
struct Checks {
    node: Arc<NodeContext>,
    drive: Arc<Drive>,
    status: Arc<ProbeStatus>,
    /// A node's only drive has no id, and is recognized by the inode of its WAL directory.
    sole_wal: Option<(Option<(u64, u64)>, PathBuf)>,
    since_write: u32,
    writes_completed: u64,
}

impl Checks {
    async fn run(&mut self, files: &ProbeFiles) {
        // One of several drives goes offline for a fault, which must last until the monitor sees it.
        if self.sole_wal.is_none() && self.status.fault().is_some() {
            return;
        }
        let writes = self.is_write_due();
        self.status.begin_check();
        let mut checked = self.check_identity(files).await;
        if writes && checked.is_ok() {
            let written = files.write_synced(&probe_file(&self.drive.path), PROBE_CONTENT).await;
            checked = written.or_else(|error| unless_shortage("cannot write", &error));
        }
        self.status.end_check(writes, checked.err());
    }

    /// A test write may flush the drive's cache, which delays commits. On a node's only drive, the
    /// node's own writes replace it while they are fast: their failure stops the node anyway.
    fn is_write_due(&mut self) -> bool {
        let completed = self.status.writes_completed();
        let has_progressed = std::mem::replace(&mut self.writes_completed, completed) != completed;
        let is_in_doubt = self.status.was_write_slow()
            || self.status.fault().is_some()
            || DiskLag::is_slow(self.node.disk_lag.report());
        if has_progressed && self.sole_wal.is_some() && !is_in_doubt {
            self.since_write = 0;
        }
        self.since_write = (self.since_write + 1) % CHECKS_PER_WRITE;
        self.since_write == 0
    }

    async fn check_identity(&mut self, files: &ProbeFiles) -> Result<(), ProbeFault> {
        if let Some((first, wal)) = &mut self.sole_wal {
            match files.inode(wal).await {
                Ok(inode) if inode == *first.get_or_insert(inode) => {}
                Ok(_) => return Err(ProbeFault::Gone(wal.clone())),
                Err(error) => unreadable(wal, &error)?,
            }
        }
        let path = self.drive.path.join(META_PROPERTIES);
        let bytes = match files.read(&path).await {
            Ok(_) if self.sole_wal.is_some() => return Ok(()),
            Ok(bytes) => bytes,
            Err(error) => return unreadable(&path, &error),
        };
        match parse_identity(&path, &bytes, self.node.config.node_id, Formation::Agreed) {
            Ok((identity, _)) if identity.directory == self.drive.id => Ok(()),
            Ok(_) => Err(ProbeFault::Gone(path)),
            Err(error) => Err(ProbeFault::Error(error.to_string())),
        }
    }
}

fn unreadable(path: &Path, error: &io::Error) -> Result<(), ProbeFault> {
    match error.kind() {
        ErrorKind::NotFound => Err(ProbeFault::Gone(path.to_owned())),
        _ => unless_shortage("cannot read", error),
    }
}

fn unless_shortage(action: &str, error: &io::Error) -> Result<(), ProbeFault> {
    if is_shortage(error) { Ok(()) } else { Err(ProbeFault::Error(format!("{action}: {error}"))) }
}
