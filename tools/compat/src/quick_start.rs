//! The last steps of Apache Kafka's quick start: Kafka Connect copies a file through a topic into
//! another file, and Kafka Streams counts words.

use crate::node::{Node, fresh_folder};
use crate::outcome::Report;
use crate::process::{Line, Process};
use crate::run::Suites;
use anyhow::{Result, bail};
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CONNECT: &str = "org.apache.kafka.connect.cli.ConnectStandalone";
/// The file's initial content, and the text appended while Connect is running.
const TEXT: [&str; 2] = ["foo\nbar\n", "another line\n"];
/// The last counts of `WordCount.java`.
const COUNTS: [&str; 8] =
    ["all 1", "streams 2", "lead 1", "to 1", "kafka 3", "hello 1", "join 1", "summit 1"];

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    let mut node = suites.brokers.fresh()?;
    report.note("Connect, from a file to a file", copy_a_file(suites, &node));
    report.note(
        "Streams, counting words",
        WordCount::run(suites, &node, "classic").and_then(WordCount::stop),
    );
    node.check_alive()
}

fn copy_a_file(suites: &Suites, node: &Node) -> Result<()> {
    let folder = fresh_folder()?;
    let at = |name: &str| folder.join(name).display().to_string();
    let json = "org.apache.kafka.connect.json.JsonConverter";
    let (from, to) = (at("from.txt"), at("to.txt"));
    let files = [
        (
            at("worker.properties"),
            format!(
                "bootstrap.servers={}\nkey.converter={json}\nvalue.converter={json}\n\
                 offset.storage.file.filename={}\nlisteners=HTTP://127.0.0.1:0\n",
                node.bootstrap,
                at("offsets")
            ),
        ),
        (
            at("source.properties"),
            format!("name=from\nconnector.class=FileStreamSource\nfile={from}\ntopic=copied\n"),
        ),
        (
            at("sink.properties"),
            format!("name=to\nconnector.class=FileStreamSink\nfile={to}\ntopics=copied\n"),
        ),
    ];
    for (file, text) in &files {
        fs::write(file, text)?;
    }
    let mut command = suites.jars.java(CONNECT);
    let mut connect = Process::start(command.args(files.iter().map(|(file, _)| file)))?;
    let mut text = String::new();
    let end = Instant::now() + TIMEOUT;
    for more in TEXT {
        text += more;
        fs::write(&from, &text)?;
        while fs::read_to_string(&to).unwrap_or_default() != text {
            if Instant::now() > end || connect.exited()?.is_some() {
                bail!("the file was not copied: {}", connect.exit_reason());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    drop(connect);
    Ok(fs::remove_dir_all(folder)?)
}

/// A running Kafka Streams application.
pub struct WordCount {
    process: Process,
    folder: PathBuf,
}

impl WordCount {
    /// Starts the application with a `group.protocol`, and waits until it has counted all words.
    pub fn run(suites: &Suites, node: &Node, protocol: &str) -> Result<WordCount> {
        let folder = fresh_folder()?;
        let mut command = suites.jars.java("WordCount");
        let process = Process::start(command.arg(&node.bootstrap).arg(&folder).arg(protocol))?;
        let mut missing = BTreeSet::from(COUNTS);
        let end = Instant::now() + TIMEOUT;
        while !missing.is_empty() {
            match process.line(POLL_INTERVAL) {
                Line::Text(line) => drop(missing.remove(line.as_str())),
                Line::NotYet if Instant::now() < end => {}
                _ => bail!("counts {missing:?} are missing: {}", process.exit_reason()),
            }
        }
        Ok(WordCount { process, folder })
    }

    pub fn stop(self) -> Result<()> {
        drop(self.process);
        Ok(fs::remove_dir_all(self.folder)?)
    }
}
