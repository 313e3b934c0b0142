//! Millrace: the binary, named by `MILLRACE_BIN` or found next to this executable.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use testkit::Member;

/// One shard, since a node gets one CPU, and room for a group of 1,000 members that connect at once
/// from one address. `MILLRACE_SET` adds lines, separated by semicolons.
const SETTINGS: &str =
    "millrace.shards=1\nmax.connections.per.ip=10000\nmax.connection.creation.rate=10000\n";

/// How a node differs from the default build with its default settings.
#[derive(Clone, Debug, Default)]
pub struct MillraceOptions {
    pub binary: Option<PathBuf>,
    pub uses_epoll: bool,
    /// Without the rights to change its scheduling, and without the CPU latency bound.
    pub is_unprivileged: bool,
}

pub fn binary() -> Result<PathBuf> {
    let beside = std::env::current_exe()?.with_file_name("millrace");
    let path = std::env::var_os("MILLRACE_BIN").map_or(beside, PathBuf::from);
    if !path.exists() {
        bail!("{} is missing; cargo xtask bench builds it", path.display());
    }
    Ok(path)
}

/// Fails unless `binary` is the glommio build.
pub fn check_glommio(binary: &Path) -> Result<()> {
    let version = version(binary).with_context(|| format!("cannot run {}", binary.display()))?;
    ensure!(
        version.contains("glommio"),
        "{} is not the glommio build: {version}",
        binary.display()
    );
    Ok(())
}

fn version(binary: &Path) -> Result<String> {
    let output = Command::new(binary).arg("--version").output()?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn settings(options: &MillraceOptions) -> String {
    let added = std::env::var("MILLRACE_SET").unwrap_or_default().replace(';', "\n");
    let backend = if options.uses_epoll { "\nmillrace.io.backend=epoll" } else { "" };
    // Root owns the device and needs no capability to write to it.
    let bound = if options.is_unprivileged { "\nmillrace.cpu.latency.us=-2" } else { "" };
    [SETTINGS, super::DELETE_DELAY, &added, backend, bound].concat()
}

pub fn describe(nodes: usize, options: &MillraceOptions) -> String {
    let version = binary().and_then(|binary| version(&binary)).ok();
    let version = version.filter(|v| !v.is_empty()).unwrap_or("millrace".to_owned());
    let rights = if options.is_unprivileged { ", unprivileged" } else { "" };
    let settings = settings(options).trim().replace('\n', " ");
    format!("{version}, {nodes} node(s){rights}, {settings}")
}

pub fn format(member: &Member, members: &[Member], options: &MillraceOptions) -> Result<()> {
    std::fs::create_dir_all(member.data())?;
    let Member { id, address, .. } = member;
    let replicas = members.len();
    let properties = match replicas {
        1 => format!(
            "process.roles=broker,controller\nnode.id={id}\nlisteners=PLAINTEXT://{address}\n\
             advertised.listeners=PLAINTEXT://{address}\nlog.dirs={}\n",
            member.data().display()
        ),
        _ => member.kafka_properties(&testkit::voters(members)),
    };
    let settings = settings(options);
    member.configure(&format!(
        "{properties}offsets.topic.replication.factor={replicas}\n{settings}\n"
    ))
}

pub fn command(member: &Member, cpus: &str, options: &MillraceOptions) -> Result<Command> {
    let start = member.command(&options.binary.clone().map_or_else(binary, Ok)?);
    let mut command = super::pinned(cpus, options.is_unprivileged);
    command.arg(start.get_program()).args(start.get_args());
    Ok(command)
}
