//! Share groups with Java, librdkafka and franz-go, and Kafka's tools for them and for telemetry.
//!
//! The record values are numbers. Each client's worker releases those that end in 3 once, rejects
//! those that end in 7, accepts the rest, and prints `settled NUMBER DELIVERIES` for each. The
//! checks share one cluster and build on each other.

use crate::clients::CLIENTS;
use crate::node::{Node, leader_of};
use crate::outcome::Report;
use crate::process::Process;
use crate::program::last_line;
use crate::run::Suites;
use crate::tools::{CONFIGS, Kit, TOPICS, read, shows};
use anyhow::{Context, Result, ensure};
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

const TOPIC: &str = "jobs";
const DEAD_LETTERS: &str = "dlq.jobs";
const SHARE_GROUPS: &str = "org.apache.kafka.tools.consumer.group.ShareGroupCommand";

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    run_with(suites, &["java", "confluent-kafka", "franz-go"], report)
}

/// Runs the suite with these clients, among them Java.
pub fn run_with(suites: &Suites, clients: &[&str], report: &mut Report) -> Result<()> {
    let mut node = suites.brokers.fresh()?;
    let kit = Kit { suites, bootstrap: node.bootstrap.clone(), data: node.data.clone() };
    kit.tool(TOPICS, &["--create", "--topic", TOPIC, "--partitions", "1"])?;
    produce(&kit, 0..100)?;
    for client in clients {
        let done = rewind(&kit, client).and_then(|()| work(&kit, client, 0..100));
        report.note(&format!("{client}: accept, release, reject"), done);
    }
    if node.data.is_some() {
        report.note("no redelivery after the leader is killed", failover(&kit, &mut node));
    }
    report.note("dead-letter topic", dead_letters(&kit));
    report.note("console-share-consumer", console(&kit));
    report.note("share-groups --list, --describe", describe(&kit));
    report.note("share-groups --delete-offsets, --delete", delete(&kit));
    report.note("client-metrics --alter, --list, --describe, --delete", client_metrics(&kit));
    node.check_alive()
}

fn produce(kit: &Kit<'_>, numbers: Range<u32>) -> Result<()> {
    let lines: String = numbers.map(|number| format!("{number}\n")).collect();
    kit.fed("org.apache.kafka.tools.ConsoleProducer", &["--topic", TOPIC], &lines).map(drop)
}

fn rewind(kit: &Kit<'_>, group: &str) -> Result<()> {
    let args =
        ["--reset-offsets", "--group", group, "--topic", TOPIC, "--to-earliest", "--execute"];
    kit.shows(SHARE_GROUPS, &args, &[&format!("{group} {TOPIC} 0 0")])
}

fn worker(kit: &Kit<'_>, name: &str) -> Result<Command> {
    if name == "java" {
        return Ok(kit.suites.jars.java("ShareWorker"));
    }
    let client = CLIENTS.iter().find(|client| client.name == name).context("unknown client")?;
    let mut words = client.install(&kit.suites.cache)?.words;
    // The worker lies next to the client's main program.
    let main = PathBuf::from(words.pop().context("the program has no name")?);
    let file = if name == "franz-go" { "franz-go-share" } else { "confluent_share.py" };
    words.push(main.with_file_name(file).into());
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    Ok(command)
}

/// Runs a client's worker in the group of the same name. It must settle exactly these numbers.
fn work(kit: &Kit<'_>, client: &str, numbers: Range<u32>) -> Result<()> {
    let args = [&kit.bootstrap, client, TOPIC, &numbers.len().to_string()];
    let mut process = Process::start(worker(kit, client)?.args(args))?;
    let output = read(&process)?;
    let status = process.wait(Duration::from_secs(30))?;
    ensure!(status.success(), "{status}: {}", last_line(&process.errors()));
    let line = |number| format!("settled {number} {}", if number % 10 == 3 { 2 } else { 1 });
    let mut expected: Vec<String> = numbers.map(line).collect();
    let mut settled: Vec<&str> = output.lines().filter(|it| it.starts_with("settled")).collect();
    expected.sort_unstable();
    settled.sort_unstable();
    ensure!(settled == expected, "unexpected records or delivery counts: {settled:?}");
    Ok(())
}

fn failover(kit: &Kit<'_>, node: &mut Node) -> Result<()> {
    let brokers = &kit.suites.brokers;
    let leader =
        if brokers.nodes > 1 { leader_of(&brokers.millrace, &kit.bootstrap, TOPIC)? } else { 1 };
    node.kill(leader)?;
    node.start_again()?;
    produce(kit, 100..120)?;
    work(kit, "java", 100..120)
}

fn configure(kit: &Kit<'_>, group: &str, configs: &str) -> Result<()> {
    let args =
        ["--alter", "--entity-type", "groups", "--entity-name", group, "--add-config", configs];
    kit.tool(CONFIGS, &args).map(drop)
}

fn dead_letters(kit: &Kit<'_>) -> Result<()> {
    let enable = "errors.deadletterqueue.group.enable=true";
    // The kafka-topics of Kafka 4.3 rejects the key itself.
    kit.tool(TOPICS, &["--create", "--topic", DEAD_LETTERS])?;
    kit.tool(CONFIGS, &["--alter", "--topic", DEAD_LETTERS, "--add-config", enable])?;
    let configs = format!(
        "errors.deadletterqueue.topic.name={DEAD_LETTERS},errors.deadletterqueue.copy.record.enable=true"
    );
    configure(kit, "java", &configs)?;
    rewind(kit, "java")?;
    let end = if kit.data.is_some() { 120 } else { 100 };
    work(kit, "java", 0..end)?;
    let args = ["--topic", DEAD_LETTERS, "--from-beginning", "--max-messages", "10"];
    let args = [&args[..], &["--formatter-property", "print.headers=true"]].concat();
    let expected = [
        "__dlq.errors.topic:jobs,__dlq.errors.partition:0,__dlq.errors.offset:7,",
        "__dlq.errors.delivery.count:1,__dlq.errors.message:Offset rejected by client. 97",
    ];
    kit.shows("org.apache.kafka.tools.consumer.ConsoleConsumer", &args, &expected)
}

fn console(kit: &Kit<'_>) -> Result<()> {
    configure(kit, "console", "share.auto.offset.reset=earliest")?;
    let class = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";
    let args = ["--topic", TOPIC, "--group", "console", "--max-messages", "5"];
    kit.shows(class, &args, &["0 1 2 3 4", "Processed a total of 5 messages"])
}

fn describe(kit: &Kit<'_>) -> Result<()> {
    kit.shows(SHARE_GROUPS, &["--list"], &["java", "console"])?;
    let end = if kit.data.is_some() { 120 } else { 100 };
    produce(kit, end..end + 7)?;
    let expected = ["START-OFFSET LAG", &format!("java {TOPIC} 0 {end} 7")];
    kit.shows(SHARE_GROUPS, &["--describe", "--group", "java"], &expected)?;
    kit.shows(SHARE_GROUPS, &["--describe", "--group", "java", "--state"], &["Empty 0"])
}

fn delete(kit: &Kit<'_>) -> Result<()> {
    let args = ["--delete-offsets", "--group", "java", "--topic", TOPIC];
    kit.shows(SHARE_GROUPS, &args, &["jobs Successful"])?;
    let described = kit.tool(SHARE_GROUPS, &["--describe", "--group", "java"])?;
    ensure!(!described.contains(TOPIC), "the offsets remain: {described}");
    kit.shows(SHARE_GROUPS, &["--delete", "--group", "console"], &["was successful"])
}

fn client_metrics(kit: &Kit<'_>) -> Result<()> {
    let tool = |args: &[&str]| kit.tool("org.apache.kafka.tools.ClientMetricsCommand", args);
    let metrics = "org.apache.kafka.producer.";
    tool(&["--alter", "--name", "producers", "--metrics", metrics, "--interval", "1000"])?;
    shows(&tool(&["--list"])?, &["producers"])?;
    shows(&tool(&["--describe", "--name", "producers"])?, &["interval.ms=1000", metrics])?;
    tool(&["--delete", "--name", "producers"])?;
    ensure!(!tool(&["--list"])?.contains("producers"), "the subscription remains");
    Ok(())
}
