//! The consumer protocol (KIP-848) with every client that has it, a Kafka Streams application on
//! the streams protocol (KIP-1071), and the tools that show such groups.

use crate::clients::{CLIENTS, java_program};
use crate::membership;
use crate::outcome::Report;
use crate::own_client::Shell;
use crate::quick_start::WordCount;
use crate::run::Suites;
use crate::scenarios::Bench;
use crate::tools::{GROUPS, Kit};
use anyhow::{Result, ensure};
use serde_json::json;

/// librdkafka is represented by its Python binding.
const CONSUMERS: [&str; 3] = ["java", "confluent-kafka", "franz-go"];
const STREAMS_GROUPS: &str = "org.apache.kafka.tools.streams.StreamsGroupCommand";
const ALL_GROUPS: &str = "org.apache.kafka.tools.GroupsCommand";

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    let mut node = suites.brokers.fresh()?;
    let kit = Kit { suites, bootstrap: node.bootstrap.clone(), data: node.data.clone() };
    let fallback = &java_program(&suites.jars);
    for client in CLIENTS.iter().filter(|client| CONSUMERS.contains(&client.name)) {
        let program = &client.install(&suites.cache)?;
        let bench = Bench { client, program, fallback, node: &node };
        let name = |scenario: &str| format!("{}: {scenario}", client.name);
        let options = json!({"protocol": "consumer"});
        let lifecycle = membership::lifecycle(&bench, "uniform", options, || Ok(()));
        report.note(&name("join, rebalance, leave, resume"), lifecycle);
        report.note(&name("online upgrade and downgrade"), membership::migrate(&bench));
        if client.name == "java" {
            let options = json!({"protocol": "consumer", "assignor": "range", "regex": true});
            let with_tools =
                membership::lifecycle(&bench, "regex", options, || show_consumers(&kit));
            report.note(&name("regex, range assignor, consumer-groups"), with_tools);
        }
    }
    match WordCount::run(suites, &node, "streams") {
        Ok(application) => {
            report.note("Streams, counting words", Ok(()));
            report.note("streams-groups, groups", show_streams(&kit));
            application.stop()?;
        }
        Err(error) => drop(report.note("Streams, counting words", Err(error))),
    }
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
    let listed = ["word-count Streams streams", "java-uniform-group Consumer consumer"];
    kit.shows(ALL_GROUPS, &["--list"], &listed)?;
    show_in_millrace(kit, "word-count", "streams", 4)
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
