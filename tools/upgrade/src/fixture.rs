//! Data directories that one build has written, archived for all later builds to open.
//!
//! `FOLDER/vVERSION/KIND.tar.gz` holds `node-ID/data` and `snapshot.txt`, which lists what clients
//! could read just before the nodes stopped.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use testkit::address::own_host;

use crate::content::{self, FREQUENT_CHECKPOINTS};
use crate::deployment::{DRIVES, Deployment};
use crate::requests::TIMEOUT;
use crate::{lost_range, probes, snapshot};

/// The first format version with extents on several drives, and with [`Kind::DRIVES_KILLED`].
pub const DRIVES_VERSION_MIN: i16 = 13;
pub(crate) const SNAPSHOT: &str = "snapshot.txt";

/// The nodes' registrations keep these addresses, and a node that opens the fixture may dial them.
/// They are outside the range of [`own_host`], so no other test listens there.
pub(crate) const WRITER_HOSTS: [Ipv4Addr; 3] =
    [Ipv4Addr::new(127, 0, 3, 201), Ipv4Addr::new(127, 0, 3, 202), Ipv4Addr::new(127, 0, 3, 203)];

#[derive(Clone, Copy, Debug)]
pub struct Kind {
    nodes: usize,
    drives: usize,
    /// Ended by `kill -9` instead of a clean shutdown.
    is_killed: bool,
}

impl Kind {
    pub const SINGLE_STOPPED: Kind = Kind { nodes: 1, drives: 1, is_killed: false };
    pub const SINGLE_KILLED: Kind = Kind { nodes: 1, drives: 1, is_killed: true };
    pub const CLUSTER_STOPPED: Kind = Kind { nodes: 3, drives: 1, is_killed: false };
    pub const CLUSTER_KILLED: Kind = Kind { nodes: 3, drives: 1, is_killed: true };
    /// It has extents on both drives, and a lost range.
    pub const DRIVES_KILLED: Kind = Kind { nodes: 3, drives: 2, is_killed: true };
    /// The kinds that every format version has.
    pub const ALL: [Kind; 4] =
        [Kind::SINGLE_STOPPED, Kind::SINGLE_KILLED, Kind::CLUSTER_STOPPED, Kind::CLUSTER_KILLED];

    /// The archive of this kind in the folder of a format version.
    pub fn archive(self, folder: &Path) -> PathBuf {
        let size = match (self.nodes, self.drives) {
            (1, _) => "single",
            (_, 1) => "cluster",
            _ => "drives",
        };
        let end = if self.is_killed { "killed" } else { "stopped" };
        folder.join(format!("{size}-{end}.tar.gz"))
    }
}

/// Writes a fixture in the latest format version of `binary`, and returns that version.
pub fn write(binary: &Path, kind: Kind, folder_of: impl Fn(i16) -> PathBuf) -> Result<i16> {
    let dir = tempfile::tempdir()?;
    let deployment = Deployment::new(binary, dir.path(), &WRITER_HOSTS[..kind.nodes]);
    let version = deployment.with_drives(kind.drives).run(|deployment| {
        if kind.drives > 1 {
            lost_range::write(deployment)?;
        }
        let version = content::write(deployment, false)?;
        if kind.drives > 1 {
            content::write_until_all_have_extents(deployment)?;
        }
        let requests = deployment.requests();
        fs::write(dir.path().join(SNAPSHOT), snapshot::take(&requests)?)?;
        deployment.cluster.check_alive()?;
        match kind.is_killed {
            true => deployment.cluster.kill()?,
            false => deployment.cluster.stop(TIMEOUT)?,
        }
        Ok(version)
    })?;
    let dirs = |id| DRIVES[..kind.drives].iter().map(move |name| format!("node-{id}/{name}"));
    let nodes = Vec::from_iter((1..=kind.nodes).flat_map(dirs));
    let archive = kind.archive(&folder_of(version));
    pack(dir.path(), &nodes, &archive)?;
    if kind.drives > 1 {
        open(binary, kind, &archive).context("the new fixture does not open")?;
    }
    Ok(version)
}

/// Archives the snapshot and these folders of `dir`.
pub(crate) fn pack(dir: &Path, folders: &[String], archive: &Path) -> Result<()> {
    let archive = std::path::absolute(archive)?;
    fs::create_dir_all(archive.parent().context("the archive has no folder")?)?;
    let mut create = Command::new("tar");
    create.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-czf"]).arg(&archive);
    run_in(dir, create.arg(SNAPSHOT).args(folders))?;
    println!("wrote {}", archive.display());
    Ok(())
}

/// Returns a copy of the archive's folders, and its snapshot.
pub(crate) fn unpack(archive: &Path) -> Result<(TempDir, String)> {
    let dir = tempfile::tempdir()?;
    run_in(dir.path(), Command::new("tar").arg("-xzf").arg(std::path::absolute(archive)?))?;
    let snapshot = fs::read_to_string(dir.path().join(SNAPSHOT))?;
    Ok((dir, snapshot))
}

/// Opens a copy of a fixture with `binary` and checks all of its content.
pub fn open(binary: &Path, kind: Kind, archive: &Path) -> Result<()> {
    let (dir, expected) = unpack(archive)?;
    let hosts: Vec<Ipv4Addr> = (0..kind.nodes).map(|_| own_host()).collect();
    Deployment::new(binary, dir.path(), &hosts).with_drives(kind.drives).run(|deployment| {
        deployment.start(FREQUENT_CHECKPOINTS)?;
        probes::check_upgraded(deployment, &expected)?;
        if kind.drives > 1 { lost_range::check(&deployment.requests()) } else { Ok(()) }
    })
}

fn run_in(dir: &Path, tar: &mut Command) -> Result<()> {
    let output = tar.current_dir(dir).output().context("cannot start tar")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
