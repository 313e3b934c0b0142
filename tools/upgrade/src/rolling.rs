//! Upgrades a cluster of three nodes one at a time while clients write, read and commit.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use testkit::address::own_host;

use crate::deployment::Deployment;
use crate::load::Load;
use crate::{content, probes, snapshot};

const NODES: usize = 3;

pub fn run(old: &Path, new: &Path) -> Result<()> {
    for binary in [old, new] {
        ensure!(binary.is_file(), "{} does not exist", binary.display());
    }
    let dir = tempfile::tempdir()?;
    let hosts = [(); NODES].map(|()| own_host());
    Deployment::new(old, dir.path(), &hosts).run(|deployment| upgrade(deployment, new))
}

fn upgrade(deployment: &mut Deployment, new: &Path) -> Result<()> {
    let requests = deployment.requests();
    let old_version = content::write(deployment, true)?;
    let before = snapshot::take(&requests)?;
    let load = Load::create(requests.clone())?;
    load.during(|| {
        load.wait_for_progress()?;
        println!("{NODES} nodes of the old build serve format version {old_version}");
        for index in 0..NODES {
            let id = index + 1;
            deployment.upgrade(index, new).with_context(|| format!("upgrading node {id}"))?;
            load.wait_for_progress().with_context(|| format!("after upgrading node {id}"))?;
            deployment.cluster.check_alive()?;
            let (version, _) = requests.format_versions(index)?;
            ensure!(id == NODES || version == old_version, "version {version} was finalized early");
            println!("node {id} runs the new build");
        }
        println!("format version {} is finalized", requests.wait_until_finalized()?);
        load.wait_for_progress()
    })?;
    println!("all {} acknowledged records are stored once, in order", load.verify()?);

    let after = snapshot::take(&requests)?;
    let kept: String = after.split_inclusive('\n').filter(|line| !Load::owns(line)).collect();
    snapshot::ensure_equal(&before, &kept)?;
    probes::check_upgraded(deployment, &after)
}
