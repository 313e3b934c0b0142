//! Millrace: the binary, named by `MILLRACE_BIN` or found next to this executable.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use testkit::Member;

use super::place::Place;
use super::programs::{output_of, pinned};
use super::system::DELETE_DELAY;

/// One shard, since a node gets one CPU, and room for a group of 1,000 members that connect at once
/// from one address. `MILLRACE_SET` adds lines, separated by semicolons.
const SETTINGS: &str =
    "millrace.shards=1\nmax.connections.per.ip=10000\nmax.connection.creation.rate=10000\n";

/// How a node differs from the default build with its default settings.
#[derive(Clone, Debug)]
pub struct MillraceOptions {
    pub binary: PathBuf,
    /// Those of `--set`.
    pub settings: Vec<String>,
    pub uses_epoll: bool,
    /// Without the rights to change its scheduling, and without the CPU latency bound.
    pub is_unprivileged: bool,
}

pub fn default_binary() -> PathBuf {
    let beside = std::env::current_exe().unwrap_or_default().with_file_name("millrace");
    std::env::var_os("MILLRACE_BIN").map_or(beside, PathBuf::from)
}

/// Fails unless `binary` is the glommio build.
pub fn check_glommio(binary: &Path) -> Result<()> {
    let version = version(binary)?;
    ensure!(
        version.contains("glommio"),
        "{} is not the glommio build: {version}",
        binary.display()
    );
    Ok(())
}

pub fn version(binary: &Path) -> Result<String> {
    let version = output_of(Command::new(binary).arg("--version"))?;
    ensure!(version.starts_with("millrace"), "{} is not Millrace", binary.display());
    Ok(version)
}

fn settings(options: &MillraceOptions) -> String {
    let added = std::env::var("MILLRACE_SET").unwrap_or_default().replace(';', "\n");
    let backend = if options.uses_epoll { "\nmillrace.io.backend=epoll" } else { "" };
    // Root owns the device and needs no capability to write to it.
    let bound = if options.is_unprivileged { "\nmillrace.cpu.latency.us=-2" } else { "" };
    [SETTINGS, DELETE_DELAY, &added, "\n", &options.settings.join("\n"), backend, bound].concat()
}

pub fn describe(nodes: usize, options: &MillraceOptions) -> String {
    let version = version(&options.binary).unwrap_or_default();
    let rights = if options.is_unprivileged { ", unprivileged" } else { "" };
    let settings = settings(options).trim().replace('\n', " ");
    format!("{version}, {nodes} node(s){rights}, {settings}")
}

/// Prepares a node, and returns the command that starts it.
pub fn format(member: &Member, members: &[Member], place: &Place) -> Result<Command> {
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
    let settings = settings(&place.millrace);
    member.configure(&format!(
        "{properties}offsets.topic.replication.factor={replicas}\n{settings}\n"
    ))?;
    let start = member.command(&place.millrace.binary);
    let mut command = pinned(&place.broker_cpus, place.millrace.is_unprivileged);
    command.arg(start.get_program()).args(start.get_args());
    Ok(command)
}
