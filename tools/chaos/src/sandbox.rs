//! Namespaces that clean up all processes and resources on exit.
//!
//! Chaos execs `unshare`, which restarts it as the first process of a PID namespace with its own
//! mounts and network. However that process exits, the kernel kills its descendants, and the
//! mounts, loop devices, bridges and addresses go with the last of them. `--kill-child` does the
//! same if `unshare` itself is killed.

use crate::args::Args;
use crate::load::Clients;
use crate::{schedule, shell, verdict};
use anyhow::{Context, Result, bail};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// Required host programs and their Debian packages.
const NEEDS: [(&str, &str); 6] = [
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
    ("ip", "iproute2"),
    ("mount", "mount"),
    ("mkfs.ext4", "e2fsprogs"),
    ("fallocate", "util-linux"),
];

/// Re-executes this program inside the namespaces; does not return if that succeeds.
pub fn enter(args: &Args) -> Result<bool> {
    if args.list {
        schedule::names().iter().for_each(|name| println!("{name}"));
        return Ok(true);
    }
    if let Some(history) = &args.check {
        return verdict::check_again(history);
    }
    if args.plan {
        schedule::show(args, args.seed.unwrap_or(1));
        return Ok(true);
    }
    check_host()?;
    // Install first: the namespaces have no external network.
    Clients::install(args)?;
    let mut unshare = Command::new("unshare");
    unshare.args(["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]);
    unshare.arg(std::env::current_exe()?).args(std::env::args_os().skip(1)).arg("--inside");
    Err(unshare.exec()).context("cannot start unshare")
}

fn check_host() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        bail!("namespaces, loop devices and mounts need root; run it with sudo");
    }
    for (program, package) in NEEDS {
        if !shell::on_path(program) {
            bail!("{program} is missing: apt-get install {package}");
        }
    }
    if !Path::new("/dev/fuse").exists() {
        bail!("/dev/fuse is missing: the nodes' disks are served by FUSE (modprobe fuse)");
    }
    if !Path::new("/dev/loop-control").exists() {
        bail!("/dev/loop-control is missing: the nodes' disks are loop devices (modprobe loop)");
    }
    Ok(())
}

/// The first step inside the sandbox. Network namespace names are files, so keep them on a private
/// tmpfs that disappears on exit.
pub fn settle() -> Result<()> {
    fs::create_dir_all("/run/netns")?;
    shell::words("mount -t tmpfs netns /run/netns")?;
    shell::words("ip link set lo up").map(drop)
}
