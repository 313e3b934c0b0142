//! The consumer protocol (KIP-848) with every client that has it, a Kafka Streams application on
//! the streams protocol (KIP-1071), and the tools that show such groups.

use crate::clients::{CLIENTS, java_program};
use crate::membership;
use crate::outcome::Report;
use crate::own_client::Shell;
use crate::quick_start::WordCount;
use crate::run::Suites;
use crate::scenarios::Bench;
use crate::tools::{GROUPS, Kit, TOPICS};
use anyhow::{Result, ensure};
use serde_json::json;

/// librdkafka is represented by its Python binding.
const CONSUMERS: [&str; 3] = ["java", "confluent-kafka", "franz-go"];
const STREAMS_GROUPS: &str = "org.apache.kafka.tools.streams.StreamsGroupCommand";
const ALL_GROUPS: &str = "org.apache.kafka.tools.GroupsCommand";

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    run_with(suites, &CONSUMERS, report)
}

/// Runs the suite with these consumers.
pub fn run_with(suites: &Suites, consumers: &[&str], report: &mut Report) -> Result<()> {
    let mut node = suites.brokers.fresh()?;
    let kit = Kit { suites, bootstrap: node.bootstrap.clone(), data: node.data.clone() };
    // Streams comes first, so that the session of its member expires while the consumers run.
    match WordCount::run(suites, &node, "streams") {
        Ok(application) => {
            report.note("Streams, counting words", Ok(()));
            report.note("streams-groups --list, --describe", show_streams(&kit));
            application.stop()?;
        }
        Err(error) => drop(report.note("Streams, counting words", Err(error))),
    }
    let fallback = &java_program(&suites.jars);
    for client in CLIENTS.iter().filter(|client| consumers.contains(&client.name)) {
        let is_java = client.name == "java";
        let program = &if is_java { fallback.clone() } else { client.install(&suites.cache)? };
        let bench = Bench { client, program, fallback, node: &node };
        let name = |scenario: &str| format!("{}: {scenario}", client.name);
        let options = json!({"protocol": "consumer"});
        let lifecycle = membership::lifecycle(&bench, "uniform", options, || Ok(()));
        report.note(&name("join, rebalance, leave, resume"), lifecycle);
        report.note(&name("online upgrade and downgrade"), membership::migrate(&bench));
        if is_java {
            let options = json!({"protocol": "consumer", "assignor": "range", "regex": true});
            let with_tools =
                membership::lifecycle(&bench, "regex", options, || show_consumers(&kit));
            report.note(&name("regex, range assignor, consumer-groups"), with_tools);
        }
    }
    let listed = ["word-count Streams streams", "java-uniform-group Consumer consumer"];
    report.note("groups --list of every type", kit.shows(ALL_GROUPS, &["--list"], &listed));
    report.note("streams-groups --reset-offsets, --delete", delete_streams(&kit));
    node.check_alive()
}

/// Runs while the group has two members.
fn show_consumers(kit: &Kit<'_>) -> Result<()> {
    let group = "java-regex-group";
    kit.shows(GROUPS, &["--describe", "--group", group, "--state"], &["range Stable 2"])?;
    kit.shows(
        GROUPS,
        &["--describe", "--group", group, "--members", "--verbose"],
        &["java-regex:"],
    )?;
    kit.shows(GROUPS, &["--list", "--type", "consumer"], &["java-regex-group Consumer"])?;
    show_in_millrace(kit, group, "consumer", 4)
}

fn show_streams(kit: &Kit<'_>) -> Result<()> {
    let describe = ["--describe", "--group", "word-count"];
    kit.shows(STREAMS_GROUPS, &describe, &["word-count lines 0", "-repartition 1"])?;
    kit.shows(
        STREAMS_GROUPS,
        &[&describe[..], &["--members"]].concat(),
        &["ACTIVE: 0:[0,1]; 1:[0,1]"],
    )?;
    kit.shows(STREAMS_GROUPS, &["--list", "--state"], &["word-count Stable"])?;
    show_in_millrace(kit, "word-count", "streams", 4)
}

/// Runs after the application was killed.
fn delete_streams(kit: &Kit<'_>) -> Result<()> {
    let shell = Shell { suites: kit.suites, bootstrap: kit.bootstrap.clone() };
    let is_empty = || Ok(shell.json("group describe word-count")?["state"] == "Empty");
    crate::wait::until("the member's session has expired", is_empty)?;
    let tool = |args: &[&str], expected: &[&str]| {
        kit.shows(STREAMS_GROUPS, &[args, &["--group", "word-count"]].concat(), expected)
    };
    let reset = ["--reset-offsets", "--all-input-topics", "--to-earliest", "--execute"];
    tool(&reset, &["NEW-OFFSET word-count lines"])?;
    tool(&["--delete-offsets", "--all-input-topics"], &["Successful"])?;
    tool(&["--delete", "--delete-all-internal-topics"], &["was successful"])?;
    let topics = kit.tool(TOPICS, &["--list"])?;
    ensure!(!topics.contains("word-count-"), "internal topics remain: {topics}");
    Ok(())
}

/// Checks that `millrace group describe` shows an owner for every partition.
fn show_in_millrace(kit: &Kit<'_>, group: &str, group_type: &str, partitions: usize) -> Result<()> {
    let shell = Shell { suites: kit.suites, bootstrap: kit.bootstrap.clone() };
    let described = shell.json(&format!("group describe {group}"))?;
    let offsets = described["offsets"].as_array().into_iter().flatten();
    let owned = offsets.filter(|row| row["member"].is_string()).count();
    ensure!(described["group_type"] == group_type && owned == partitions, "{described}");
    Ok(())
}
