//! `--differential`: sends the same requests to Apache Kafka and to the broker under test, and
//! compares the responses.
//!
//! The programs are in Java (`differential/`), because Kafka's jars hold the schema of every request
//! and response. `Differential` sends single requests, and `Scripts` plays conversations. Each gets
//! two fresh brokers that start from the same `server.properties`, apart from ports and folders.
//! With `--nodes` both are clusters, and only the APIs that describe the nodes are compared.

use crate::args::Broker;
use crate::clients;
use crate::jars::Jars;
use crate::node::{Brokers, Node, fresh_folder};
use anyhow::{Context, Result};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

#[derive(Default)]
struct Totals {
    passed: u64,
    failed: u64,
}

/// Runs the test with this seed, or one from the clock, printing to standard output. Returns true
/// if no response differs. If `only` is not empty, an API's name or a script's title must contain
/// one of its words.
pub fn run(brokers: &Brokers, jars: &Jars, seed: Option<u64>, only: &[String]) -> Result<bool> {
    let seed = match seed {
        Some(seed) => seed,
        None => SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs(),
    };
    let mut totals = Totals::default();

    let arguments = [&[seed.to_string(), brokers.nodes.to_string()], only].concat();
    compare(brokers, jars.java("differential.Differential"), &arguments, &mut totals)?;
    if brokers.nodes == 1 {
        let scripts = clients::differential().with_file_name("scripts");
        let arguments = [&[scripts.display().to_string()], only].concat();
        compare(brokers, jars.java("differential.Scripts"), &arguments, &mut totals)?;
    }

    println!("{} passed, {} failed", totals.passed, totals.failed);
    Ok(totals.failed == 0 && totals.passed > 0)
}

/// Runs a program on two fresh brokers, and adds its totals instead of printing them.
fn compare(
    brokers: &Brokers,
    mut java: Command,
    arguments: &[String],
    totals: &mut Totals,
) -> Result<()> {
    let (reference, mut tested) = match brokers.nodes {
        1 => (brokers.start(Broker::Kafka, &fresh_folder()?)?, brokers.fresh_with_properties()?),
        _ => (brokers.cluster(Broker::Kafka, &fresh_folder()?)?, brokers.fresh()?),
    };
    let first = |node: &Node| node.bootstrap.split(',').next().unwrap_or_default().to_owned();
    java.args([first(&reference), first(&tested)]).args(arguments).stdout(Stdio::piped());
    let mut program = java.spawn().context("cannot start java")?;

    let mut reported = None;
    for line in BufReader::new(program.stdout.take().context("no standard output")?).lines() {
        let line = line?;
        match parse_totals(&line) {
            Some(own) => reported = Some(own),
            None => println!("{line}"),
        }
    }
    let status = program.wait()?;
    tested.check_alive()?;

    let reported = reported.with_context(|| format!("the comparison ended early with {status}"))?;
    totals.passed += reported.passed;
    totals.failed += reported.failed;
    Ok(())
}

fn parse_totals(line: &str) -> Option<Totals> {
    let (passed, failed) = line.strip_suffix(" failed")?.split_once(" passed, ")?;
    Some(Totals { passed: passed.parse().ok()?, failed: failed.parse().ok()? })
}
