//! Operators' tools for transactions, Apache Kafka's and ours, and Kafka's view of the files that
//! transactions leave.

use crate::clients::java_program;
use crate::node::Node;
use crate::outcome::Report;
use crate::run::Suites;
use crate::segment_files::{dump_log, files};
use crate::tools::{Kit, shows};
use crate::transactions::{self, CHUNK, Transactions, wait_for_chunks};
use anyhow::{Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Also the transactional id.
const TOPIC: &str = "payments";
const TOOL: &str = "org.apache.kafka.tools.TransactionsCommand";

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    let mut node = suites.brokers.fresh_with_properties()?;
    let kit = Kit { suites, bootstrap: node.bootstrap.clone(), data: node.data.clone() };
    transactions::create(&node.bootstrap, TOPIC, 1)?;
    let program = java_program(&suites.jars);
    let mut producer = Transactions::start(&program, &node.bootstrap, TOPIC, 0..3 * CHUNK)?;
    producer.wait_until_sent()?;
    producer.end("commit")?;
    producer.wait_until_sent()?;
    // The second transaction is open, after the records and the marker of the first.
    let start = (CHUNK + 1).to_string();
    let partition = ["--topic", TOPIC, "--partition", "0"];
    report.note("transactions list", kit.shows(TOOL, &["list"], &[TOPIC, "Ongoing"]));
    let describe = ["describe", "--transactional-id", TOPIC];
    report.note("transactions describe", kit.shows(TOOL, &describe, &["Ongoing", "payments-0"]));
    let producers = [&["describe-producers"], &partition[..]].concat();
    let ends_with_start = |printed: String| {
        ensure!(
            printed.split_whitespace().last() == Some(start.as_str()),
            "no start offset in: {printed}"
        );
        Ok(())
    };
    report.note(
        "transactions describe-producers",
        kit.tool(TOOL, &producers).and_then(ends_with_start),
    );
    report.note("transactions find-hanging", finds_nothing_hanging(&kit));
    report.note("millrace txn list, describe", inspect(&kit, &start));
    let abort = [&["abort", "--start-offset", &start], &partition[..]].concat();
    let aborted =
        kit.tool(TOOL, &abort).and_then(|_| millrace(&kit, &["txn", "list", "--topic", TOPIC]));
    report.note("transactions abort", aborted.and_then(|open| has_no_rows(&open)));
    producer.end("abort")?;
    producer.wait_until_sent()?;
    report.note("millrace txn abort", abort_by_id(&kit, producer));
    report.note("millrace consume --isolation", consume(&kit));
    dump(suites, &mut node, report)
}

fn millrace(kit: &Kit<'_>, args: &[&str]) -> Result<String> {
    let mut command = Command::new(&kit.suites.brokers.millrace);
    let output = command.args(args).args(["--bootstrap", &kit.bootstrap]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn has_no_rows(table: &str) -> Result<()> {
    ensure!(table.trim().lines().count() == 1, "expected only a header: {table}");
    Ok(())
}

fn finds_nothing_hanging(kit: &Kit<'_>) -> Result<()> {
    let printed =
        kit.tool(TOOL, &["find-hanging", "--topic", TOPIC, "--max-transaction-timeout", "0"])?;
    ensure!(!printed.contains(TOPIC), "an ongoing transaction is reported as hanging: {printed}");
    shows(&printed, &["StartOffset"])
}

fn inspect(kit: &Kit<'_>, start_offset: &str) -> Result<()> {
    shows(&millrace(kit, &["txn", "list"])?, &[TOPIC, "Ongoing"])?;
    shows(&millrace(kit, &["txn", "describe", TOPIC])?, &["Ongoing", "timeout 600000 ms"])?;
    let open = millrace(kit, &["txn", "list", "--topic", TOPIC, "-o", "json"])?;
    shows(&open, &[&format!("\"start_offset\": {start_offset}"), "\"hanging\": false"])
}

fn abort_by_id(kit: &Kit<'_>, producer: Transactions) -> Result<()> {
    millrace(kit, &["txn", "abort", TOPIC])?;
    producer.commit_fenced()?;
    has_no_rows(&millrace(kit, &["txn", "list", "--topic", TOPIC])?)?;
    wait_for_chunks(&kit.bootstrap, TOPIC, &[0])
}

fn consume(kit: &Kit<'_>) -> Result<()> {
    for (level, chunks) in [("read_committed", 1), ("read_uncommitted", 3)] {
        let lines = millrace(kit, &["consume", TOPIC, "--isolation", level])?.lines().count();
        ensure!(lines as i64 == chunks * CHUNK, "{level} prints {lines} records");
    }
    Ok(())
}

fn dump(suites: &Suites, node: &mut Node, report: &mut Report) -> Result<()> {
    node.stop()?;
    let Some(data) = &node.data else { return Ok(()) };
    let dumped = |prefix: &str, end: &str, more: &[&str], expected: &[&str]| {
        let files = files(&folders(&data.join("data"), prefix)?, &[end])?;
        shows(&dump_log(suites, &files, more)?, expected)
    };
    let markers = ["endTxnMarker: COMMIT", "endTxnMarker: ABORT"];
    report.note("dump-log, markers", dumped(TOPIC, "log", &["--deep-iteration"], &markers));
    let entry = format!("firstOffset: {} lastOffset: {}", CHUNK + 1, 2 * CHUNK + 1);
    report.note("dump-log, .txnindex", dumped(TOPIC, "txnindex", &[], &[&entry]));
    let decoder = ["--transaction-log-decoder"];
    report.note(
        "dump-log, __transaction_state",
        dumped("__transaction_state", "log", &decoder, &[TOPIC]),
    );
    Ok(())
}

fn folders(data: &Path, prefix: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(data)? {
        let entry = entry?;
        found.extend(entry.file_name().to_string_lossy().starts_with(prefix).then(|| entry.path()));
    }
    Ok(found)
}
