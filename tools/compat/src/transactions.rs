//! Commit, abort and fencing with each client's transactional producer, and its `read_committed`
//! consumer. The scenarios build on each other in one topic.

use crate::outcome::Report;
use crate::process::Process;
use crate::program::{Abilities, Event, Program, Record, last_line};
use crate::scenarios::Bench;
use crate::{failover, wait};
use anyhow::{Result, ensure};
use client::{Client, Isolation, NewTopic, Start};
use serde_json::json;
use std::collections::BTreeSet;
use std::ops::Range;

pub const NAMES: [&str; 4] = ["commit", "abort", "fence", "read committed"];

/// Records per transaction.
pub const CHUNK: i64 = 10;

pub fn run(bench: &Bench<'_>, abilities: &Result<Abilities>, report: &mut Report) {
    if abilities.as_ref().is_ok_and(|able| !able.transactions) {
        return NAMES.iter().for_each(|name| report.absent(name));
    }
    let mut scenario = Scenario { bench, topic: bench.topic("transactions"), producer: None };
    let steps = [Scenario::commit, Scenario::abort, Scenario::fence, Scenario::read_committed];
    for (name, step) in NAMES.into_iter().zip(steps) {
        report.note(name, step(&mut scenario));
    }
}

/// A running `transact` command, whose transactional id is the name of its topic.
pub struct Transactions {
    process: Process,
    bootstrap: String,
    topic: String,
    next: i64,
}

impl Transactions {
    /// Starts a producer for one transaction per [`CHUNK`] of `numbers`.
    pub fn start(
        program: &Program,
        bootstrap: &str,
        topic: &str,
        numbers: Range<i64>,
    ) -> Result<Self> {
        let process = program.start(&json!({
            "command": "transact", "bootstrap": bootstrap, "topic": topic, "transactional_id": topic,
            "first": numbers.start, "count": numbers.end - numbers.start, "chunk": CHUNK,
        }))?;
        Ok(Self {
            process,
            bootstrap: bootstrap.to_owned(),
            topic: topic.to_owned(),
            next: numbers.start,
        })
    }

    /// Waits until the records of the next transaction are in the log.
    pub fn wait_until_sent(&mut self) -> Result<()> {
        failover::wait_for(&self.process, "a transaction", |event| *event == Event::Sent)?;
        self.next += CHUNK;
        wait::until("the records are in the log", || {
            let found = numbers(&self.bootstrap, &self.topic, Isolation::ReadUncommitted)?;
            Ok((self.next - CHUNK..self.next).all(|number| found.contains(&number)))
        })
    }

    /// `end` is `commit` or `abort`.
    pub fn end(&mut self, end: &str) -> Result<()> {
        self.process.write(format!("{end}\n").as_bytes())?;
        failover::wait_for(&self.process, end, |event| *event == Event::Done).map(drop)
    }

    /// Commits, and expects the client to report that it was fenced.
    pub fn commit_fenced(mut self) -> Result<()> {
        ensure!(self.end("commit").is_err(), "a fenced producer committed");
        let errors = self.process.errors();
        let signs = ["fenced", "epoch", "fences the current one"];
        let is_explained = signs.iter().any(|sign| errors.to_lowercase().contains(sign));
        ensure!(is_explained, "the producer was not fenced: {}", last_line(&errors));
        Ok(())
    }
}

struct Scenario<'a> {
    bench: &'a Bench<'a>,
    topic: String,
    producer: Option<Transactions>,
}

impl Scenario<'_> {
    fn start(&self, chunks: Range<i64>) -> Result<Transactions> {
        let numbers = chunks.start * CHUNK..chunks.end * CHUNK;
        Transactions::start(self.bench.program, &self.bench.node.bootstrap, &self.topic, numbers)
    }

    fn producer(&mut self) -> Result<Transactions> {
        self.producer.take().ok_or_else(|| anyhow::anyhow!("an earlier scenario failed"))
    }

    fn commit(&mut self) -> Result<()> {
        let bootstrap = &self.bench.node.bootstrap;
        create(bootstrap, &self.topic, 2)?;
        let mut producer = self.start(0..4)?;
        producer.wait_until_sent()?;
        let early = numbers(bootstrap, &self.topic, Isolation::ReadCommitted)?;
        ensure!(early.is_empty(), "records of an open transaction are visible: {early:?}");
        producer.end("commit")?;
        wait_for_chunks(bootstrap, &self.topic, &[0])?;
        self.producer = Some(producer);
        Ok(())
    }

    fn abort(&mut self) -> Result<()> {
        let mut producer = self.producer()?;
        for end in ["abort", "commit"] {
            producer.wait_until_sent()?;
            producer.end(end)?;
        }
        wait_for_chunks(&self.bench.node.bootstrap, &self.topic, &[0, 2])?;
        self.producer = Some(producer);
        Ok(())
    }

    fn fence(&mut self) -> Result<()> {
        let mut zombie = self.producer()?;
        zombie.wait_until_sent()?;
        let mut successor = self.start(4..5)?;
        successor.wait_until_sent()?;
        zombie.commit_fenced()?;
        successor.end("commit")?;
        wait_for_chunks(&self.bench.node.bootstrap, &self.topic, &[0, 2, 4])
    }

    fn read_committed(&mut self) -> Result<()> {
        let expected = of_chunks(&[0, 2, 4]);
        let events = self.bench.program.run(&json!({
            "command": "consume", "bootstrap": self.bench.node.bootstrap, "topic": self.topic,
            "count": expected.len(), "from": "beginning", "read_committed": true,
        }))?;
        let records: Vec<Record> = events.into_iter().filter_map(Event::record).collect();
        let found: BTreeSet<i64> = records.iter().filter_map(Record::number).collect();
        ensure!(found.iter().eq(&expected), "the consumer read {found:?}");
        Ok(())
    }
}

/// Creates a topic with the default number of replicas.
pub fn create(bootstrap: &str, topic: &str, partitions: i32) -> Result<()> {
    let new =
        NewTopic { name: topic.to_owned(), partitions: Some(partitions), ..NewTopic::default() };
    Client::connect(bootstrap)?.create_topic(&new)?;
    Ok(())
}

/// The values of all records of a topic, by partition and offset.
pub fn values(bootstrap: &str, topic: &str, isolation: Isolation) -> Result<Vec<String>> {
    let mut client = Client::connect(bootstrap)?;
    let mut reader = client.isolated_reader(topic, None, Start::Beginning, isolation)?;
    let (ends, mut records) = (reader.ends()?, Vec::new());
    while reader.lag_to(&ends) > 0 {
        records.extend(reader.read()?);
    }
    records.sort_by_key(|record| (record.partition, record.offset));
    let text = |value: Vec<u8>| String::from_utf8_lossy(&value).into_owned();
    Ok(records.into_iter().filter_map(|record| record.value).map(text).collect())
}

fn numbers(bootstrap: &str, topic: &str, isolation: Isolation) -> Result<Vec<i64>> {
    let number = |value: &String| value.trim_matches(['v', '.']).parse::<i64>();
    let mut numbers: Vec<i64> =
        values(bootstrap, topic, isolation)?.iter().map(number).collect::<Result<_, _>>()?;
    numbers.sort_unstable();
    Ok(numbers)
}

fn of_chunks(chunks: &[i64]) -> Vec<i64> {
    chunks.iter().flat_map(|chunk| chunk * CHUNK..(chunk + 1) * CHUNK).collect()
}

/// Waits until the records of these transactions are committed, and checks that no others are.
pub fn wait_for_chunks(bootstrap: &str, topic: &str, chunks: &[i64]) -> Result<()> {
    let (expected, mut found) = (of_chunks(chunks), Vec::new());
    wait::until("the committed records are visible", || {
        found = numbers(bootstrap, topic, Isolation::ReadCommitted)?;
        Ok(expected.iter().all(|number| found.contains(number)))
    })?;
    ensure!(found == expected, "read_committed returns {found:?}");
    Ok(())
}
