//! Millrace: the release binary, named by `MILLRACE_BIN` or found next to this executable.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, bail};
use testkit::Member;

/// One shard, since a node gets one CPU, and room for a group of 1,000 members that connect at once
/// from one address. `MILLRACE_SET` adds lines, separated by semicolons.
const SETTINGS: &str =
    "millrace.shards=1\nmax.connections.per.ip=10000\nmax.connection.creation.rate=10000\n";

pub fn binary() -> Result<PathBuf> {
    let beside = std::env::current_exe()?.with_file_name("millrace");
    let path = std::env::var_os("MILLRACE_BIN").map_or(beside, PathBuf::from);
    if !path.exists() {
        bail!("{} is missing; build it with cargo build --release", path.display());
    }
    Ok(path)
}

fn settings() -> String {
    let added = std::env::var("MILLRACE_SET").unwrap_or_default();
    format!("{SETTINGS}{}{}", super::DELETE_DELAY, added.replace(';', "\n"))
}

pub fn describe(nodes: usize) -> String {
    let version = binary().ok().and_then(|b| Command::new(b).arg("--version").output().ok());
    let version = version.map(|out| String::from_utf8_lossy(&out.stdout).trim().to_owned());
    let version = version.filter(|v| !v.is_empty()).unwrap_or("millrace".to_owned());
    format!("{version}, {nodes} node(s), {}", settings().trim().replace('\n', " "))
}

pub fn format(member: &Member, members: &[Member]) -> Result<()> {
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
    let settings = settings();
    member.configure(&format!(
        "{properties}offsets.topic.replication.factor={replicas}\n{settings}\n"
    ))
}

pub fn command(member: &Member, cpus: &str) -> Result<Command> {
    let start = member.command(&binary()?);
    let mut command = super::pinned(cpus);
    command.arg(start.get_program()).args(start.get_args());
    Ok(command)
}
