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
use crate::deployment::Deployment;
use crate::requests::TIMEOUT;
use crate::{probes, snapshot};

pub(crate) const SNAPSHOT: &str = "snapshot.txt";

/// The nodes' registrations keep these addresses, and a node that opens the fixture may dial them.
/// They are outside the range of [`own_host`], so no other test listens there.
pub(crate) const WRITER_HOSTS: [Ipv4Addr; 3] =
    [Ipv4Addr::new(127, 0, 3, 201), Ipv4Addr::new(127, 0, 3, 202), Ipv4Addr::new(127, 0, 3, 203)];

#[derive(Clone, Copy, Debug)]
pub struct Kind {
    nodes: usize,
    /// Ended by `kill -9` instead of a clean shutdown.
    is_killed: bool,
}

impl Kind {
    pub const SINGLE_STOPPED: Kind = Kind { nodes: 1, is_killed: false };
    pub const SINGLE_KILLED: Kind = Kind { nodes: 1, is_killed: true };
    pub const CLUSTER_STOPPED: Kind = Kind { nodes: 3, is_killed: false };
    pub const CLUSTER_KILLED: Kind = Kind { nodes: 3, is_killed: true };
    pub const ALL: [Kind; 4] =
        [Kind::SINGLE_STOPPED, Kind::SINGLE_KILLED, Kind::CLUSTER_STOPPED, Kind::CLUSTER_KILLED];

    /// The archive of this kind in the folder of a format version.
    pub fn archive(self, folder: &Path) -> PathBuf {
        let size = if self.nodes == 1 { "single" } else { "cluster" };
        let end = if self.is_killed { "killed" } else { "stopped" };
        folder.join(format!("{size}-{end}.tar.gz"))
    }
}

/// Writes a fixture in the latest format version of `binary`, and returns that version.
pub fn write(binary: &Path, kind: Kind, folder_of: impl Fn(i16) -> PathBuf) -> Result<i16> {
    let dir = tempfile::tempdir()?;
    let deployment = Deployment::new(binary, dir.path(), &WRITER_HOSTS[..kind.nodes]);
    let version = deployment.run(|deployment| {
        let version = content::write(deployment, false)?;
        let requests = deployment.requests();
        fs::write(dir.path().join(SNAPSHOT), snapshot::take(&requests)?)?;
        deployment.cluster.check_alive()?;
        match kind.is_killed {
            true => deployment.cluster.kill()?,
            false => deployment.cluster.stop(TIMEOUT)?,
        }
        Ok(version)
    })?;
    let nodes = Vec::from_iter((1..=kind.nodes).map(|id| format!("node-{id}/data")));
    pack(dir.path(), &nodes, &kind.archive(&folder_of(version)))?;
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
    Deployment::new(binary, dir.path(), &hosts).run(|deployment| {
        deployment.start(FREQUENT_CHECKPOINTS)?;
        probes::check_upgraded(deployment, &expected)
    })
}

fn run_in(dir: &Path, tar: &mut Command) -> Result<()> {
    let output = tar.current_dir(dir).output().context("cannot start tar")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
