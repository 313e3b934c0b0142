//! Exactly-once applications under `kill -9` of the application and of a broker: Kafka Streams with
//! a state store, and a Kafka Connect source.
//!
//! Input arrives in rounds. After each round has begun to show in the output, one of the two is
//! killed. In the end the committed output must have each input exactly once, in order.

use crate::connect::Worker;
use crate::node::{Node, fresh_folder, leader_of};
use crate::outcome::Report;
use crate::process::Process;
use crate::run::Suites;
use crate::{transactions, wait};
use anyhow::{Context, Result, ensure};
use client::{Client, Codec, Isolation, NewRecord};
use serde_json::json;
use std::fs;
use std::io::Write;
use std::ops::Range;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

const RECORDS_PER_ROUND: usize = 1_000;
const ROUNDS: usize = 3;

/// An application that writes one output record for each input.
pub trait Pipeline {
    /// The output topic, which has one partition.
    const OUTPUT: &str;

    /// Starts the application, after killing its previous process.
    fn restart(&mut self) -> Result<()>;

    fn feed(&mut self, numbers: Range<usize>) -> Result<()>;

    /// The number of the input that caused an output value.
    fn number_of(value: &str) -> Option<usize>;

    /// The application's last errors.
    fn errors(&self) -> String;
}

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    let (mut node, folder) = (suites.brokers.fresh_with_properties()?, fresh_folder()?);
    let bootstrap = node.bootstrap.clone();
    transactions::create(&bootstrap, Streams::INPUT, 1)?;
    let streams = Streams { suites, bootstrap, state: folder.join("streams"), process: None };
    report.note("Streams, exactly_once_v2", survives_kills(suites, &mut node, streams));
    let file = folder.join("lines.txt");
    let connector = json!({"connector.class": "FileStreamSource", "file": file, "topic": FileSource::OUTPUT, "batch.size": 20});
    let worker = Worker::new(suites, &node, &folder, None, connector)?;
    report.note(
        "Connect, exactly-once source",
        survives_kills(suites, &mut node, FileSource { worker, file }),
    );
    fs::remove_dir_all(folder)?;
    node.check_alive()
}

pub fn survives_kills<P: Pipeline>(
    suites: &Suites,
    node: &mut Node,
    mut pipeline: P,
) -> Result<()> {
    let bootstrap = node.bootstrap.clone();
    transactions::create(&bootstrap, P::OUTPUT, 1)?;
    let output = |isolation| -> Result<Vec<Option<usize>>> {
        let values = transactions::values(&bootstrap, P::OUTPUT, isolation)?;
        Ok(values.iter().map(|value| P::number_of(value)).collect())
    };
    pipeline.restart()?;
    for round in 0..ROUNDS {
        let first = round * RECORDS_PER_ROUND;
        pipeline.feed(first..first + RECORDS_PER_ROUND)?;
        let has_begun = || Ok(output(Isolation::ReadUncommitted)?.contains(&Some(first)));
        wait::until(&format!("round {round} has output"), has_begun)
            .with_context(|| pipeline.errors())?;
        match round {
            0 => pipeline.restart()?,
            1 if node.data.is_some() => {
                node.kill(leader_of(&suites.brokers.millrace, &bootstrap, P::OUTPUT)?)?;
                node.start_again()?;
            }
            _ => {}
        }
    }
    let (count, mut found) = (ROUNDS * RECORDS_PER_ROUND, Vec::new());
    let is_complete = || {
        found = output(Isolation::ReadCommitted)?;
        Ok(found.contains(&Some(count - 1)))
    };
    wait::until("all output is committed", is_complete).with_context(|| pipeline.errors())?;
    let wrong = (0..).zip(&found).find(|(number, found)| **found != Some(*number));
    ensure!(
        wrong.is_none() && found.len() == count,
        "of {} records, (expected, found) is {wrong:?}",
        found.len()
    );
    Ok(())
}

/// `RunningCount.java`. Its output has the input's number and the count in its state store, which
/// agree if each earlier input was counted once.
struct Streams<'a> {
    suites: &'a Suites,
    bootstrap: String,
    state: PathBuf,
    process: Option<Process>,
}

impl Streams<'_> {
    const INPUT: &'static str = "events";
}

impl Pipeline for Streams<'_> {
    const OUTPUT: &'static str = "running-counts";

    fn restart(&mut self) -> Result<()> {
        self.process = None;
        let mut command = self.suites.jars.java("RunningCount");
        command.args([&self.bootstrap, Self::INPUT, Self::OUTPUT]).arg(&self.state);
        self.process = Some(Process::start(&mut command)?);
        Ok(())
    }

    fn feed(&mut self, numbers: Range<usize>) -> Result<()> {
        let mut client = Client::connect(&self.bootstrap)?;
        let mut writer = client.writer(Self::INPUT, Some(0), Codec::None)?;
        let timestamp_ms = UNIX_EPOCH.elapsed()?.as_millis().try_into()?;
        for number in numbers {
            let (key, value) = (Some(b"k".to_vec()), Some(number.to_string().into_bytes()));
            writer.write(&NewRecord { key, value, timestamp_ms, headers: Vec::new() })?;
        }
        writer.flush()?;
        Ok(())
    }

    fn number_of(value: &str) -> Option<usize> {
        value.split_once(' ').filter(|(number, count)| number == count)?.0.parse().ok()
    }

    fn errors(&self) -> String {
        self.process.as_ref().map(Process::exit_reason).unwrap_or_default()
    }
}

struct FileSource {
    worker: Worker,
    file: PathBuf,
}

impl Pipeline for FileSource {
    const OUTPUT: &'static str = "file-lines";

    fn restart(&mut self) -> Result<()> {
        self.worker.restart()
    }

    fn feed(&mut self, numbers: Range<usize>) -> Result<()> {
        // Each line fills the connector's buffer of 1,024 characters. Shorter lines that are left in
        // it when a batch is full would wait for more input.
        let lines: String = numbers.map(|number| format!("{number:1023}\n")).collect();
        let mut file = fs::File::options().create(true).append(true).open(&self.file)?;
        Ok(file.write_all(lines.as_bytes())?)
    }

    fn number_of(value: &str) -> Option<usize> {
        value.trim_matches(['"', ' ']).parse().ok()
    }

    fn errors(&self) -> String {
        self.worker.errors()
    }
}
