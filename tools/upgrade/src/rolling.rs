//! Upgrades a cluster of three nodes one at a time while clients write, read and commit.
//!
//! From release 0.3 on, a second cluster has two drives per node. It is first upgraded without
//! finalizing, and rolled back. Its nodes must write extents only from format version 13 on.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use testkit::address::own_host;

use crate::content::FREQUENT_CHECKPOINTS;
use crate::deployment::Deployment;
use crate::fixture::DRIVES_VERSION_MIN;
use crate::load::Load;
use crate::requests::retry;
use crate::{content, probes, snapshot};

const NODES: usize = 3;
/// The format version of release 0.3.
const ROLLBACK_VERSION_MIN: i16 = 9;

/// Returns the number of clusters that were upgraded.
pub fn run(old: &Path, new: &Path) -> Result<usize> {
    for binary in [old, new] {
        ensure!(binary.is_file(), "{} does not exist", binary.display());
    }
    let with_drives = |drives| {
        let dir = tempfile::tempdir()?;
        let hosts = [(); NODES].map(|()| own_host());
        let deployment = Deployment::new(old, dir.path(), &hosts).with_drives(drives);
        deployment.run(|deployment| upgrade(deployment, new, (drives > 1).then_some(old)))
    };
    if with_drives(1)? < ROLLBACK_VERSION_MIN {
        return Ok(1);
    }
    println!("with two drives per node:");
    with_drives(2).map(|_| 2)
}

/// Returns the format version of the old build.
fn upgrade(deployment: &mut Deployment, new: &Path, back_to: Option<&Path>) -> Result<i16> {
    let requests = deployment.requests();
    let old_version = content::write(deployment, true)?;
    let before = snapshot::take(&requests)?;
    let load = Load::create(requests.clone())?;
    load.during(|| {
        load.wait_for_progress()?;
        println!("{NODES} nodes of the old build serve format version {old_version}");
        if let Some(old) = back_to {
            let settings = deployment.settings.clone();
            deployment.settings += "millrace.format.auto.finalize=false\n";
            replace_all(deployment, &load, new, old_version)?;
            let bytes = deployment.extent_bytes()?;
            let is_early = old_version < DRIVES_VERSION_MIN && bytes != [0; NODES];
            ensure!(!is_early, "{bytes:?} bytes of extents before the finalization");
            deployment.settings = settings;
            replace_all(deployment, &load, old, old_version)?;
        }
        replace_all(deployment, &load, new, old_version)?;
        println!("format version {} is finalized", requests.wait_until_finalized()?);
        let bytes = retry(|| {
            let bytes = deployment.extent_bytes()?;
            ensure!(back_to.is_none() || !bytes.contains(&0), "{bytes:?} bytes of extents");
            Ok(bytes)
        })?;
        println!("the nodes have written {bytes:?} bytes as extents");
        load.wait_for_progress()
    })?;
    println!("all {} acknowledged records are stored once, in order", load.verify()?);

    let after = snapshot::take(&requests)?;
    let kept: String = after.split_inclusive('\n').filter(|line| !Load::owns(line)).collect();
    snapshot::ensure_equal(&before, &kept)?;
    probes::check_upgraded(deployment, &after)?;
    load.verify().map(|_| old_version)
}

/// Restarts each node with `binary`. The format must keep its `version` until the last one stops.
fn replace_all(
    deployment: &mut Deployment,
    load: &Load,
    binary: &Path,
    version: i16,
) -> Result<()> {
    deployment.configure(FREQUENT_CHECKPOINTS)?;
    for index in 0..NODES {
        for node in 0..NODES {
            let (now, _) = deployment.requests().format_versions(node)?;
            ensure!(now == version, "version {now} was finalized early");
        }
        let step = format!("node {} runs {}", index + 1, binary.display());
        deployment.upgrade(index, binary).with_context(|| format!("before {step}"))?;
        load.wait_for_progress().with_context(|| format!("while {step}"))?;
        deployment.cluster.check_alive()?;
        println!("{step}");
    }
    Ok(())
}
