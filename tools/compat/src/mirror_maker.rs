//! MirrorMaker 2 between two secured nodes: it copies a topic's records and its ACLs.

use crate::access_tools::Secured;
use crate::outcome::Report;
use crate::process::Process;
use crate::run::Suites;
use crate::tools::{read, shows};
use crate::wait;
use anyhow::{Context, Result, ensure};
use std::process::Command;
use std::time::Duration;

const MAIN: &str = "org.apache.kafka.connect.mirror.MirrorMaker";
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    if suites.brokers.bootstrap.is_some() {
        return Ok(());
    }
    let (mut source, mut target) = (Secured::start(suites)?, Secured::start(suites)?);
    report.note("copies records and ACLs", mirror(suites, &source, &target));
    source.node.check_alive().and(target.node.check_alive())
}

fn mirror(suites: &Suites, source: &Secured<'_>, target: &Secured<'_>) -> Result<()> {
    for (line, input) in [
        ("topic create trades", ""),
        ("produce trades", "first\nsecond\n"),
        ("acl add --allow User:reader --operation Read --topic trades", ""),
        ("acl add --deny User:outsider --operation All --topic trades", ""),
    ] {
        millrace(suites, source, line, input)?;
    }
    let mut properties = "clusters=source,target\nsource->target.enabled=true\ntopics=trades\n\
        sync.topic.acls.interval.seconds=1\nemit.heartbeats.enabled=false\n\
        emit.checkpoints.enabled=false\nplugin.discovery=service_load\nreplication.factor=1\n\
        offset.storage.partitions=1\nstatus.storage.partitions=1\n"
        .to_owned();
    for topic in ["config.storage", "offset.storage", "status.storage", "offset-syncs.topic"] {
        properties += &format!("{topic}.replication.factor=1\n");
    }
    for (alias, node) in [("source", source), ("target", target)] {
        let login = std::fs::read_to_string(node.dir.join("admin"))?;
        properties.extend(login.lines().map(|line| format!("{alias}.{line}\n")));
        properties += &format!("{alias}.bootstrap.servers={}\n", node.node.bootstrap);
    }
    let file = target.dir.join("mirror.properties");
    std::fs::write(&file, properties)?;
    let mirror = Process::start(suites.jars.java(MAIN).arg(file).args(["--clusters", "target"]))?;
    for (line, expected) in [
        ("acl list --topic source.trades", ["User:reader", "User:outsider"]),
        ("consume source.trades", ["first", "second"]),
    ] {
        let has_copy = || shows(&millrace(suites, target, line, "")?, &expected).map(|()| true);
        wait::until("the target has the copy", has_copy).with_context(|| mirror.exit_reason())?;
    }
    Ok(())
}

/// Runs a client command of `millrace` as the administrator, and returns its output.
fn millrace(suites: &Suites, node: &Secured<'_>, line: &str, input: &str) -> Result<String> {
    let mut command = Command::new(&suites.brokers.millrace);
    command.args(line.split(' ')).args(["--bootstrap", &node.node.bootstrap]);
    let mut process = Process::start(command.arg("--command-config").arg(node.dir.join("admin")))?;
    process.write(input.as_bytes())?;
    process.end_input();
    let output = read(&process)?;
    ensure!(process.wait(EXIT_TIMEOUT)?.success(), "millrace {line}: {}", process.exit_reason());
    Ok(output)
}
