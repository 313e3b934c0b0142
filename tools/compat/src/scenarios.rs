//! The scenarios that every client runs against a fresh node, except for groups (`membership`).

use crate::clients::Client;
use crate::compacted;
use crate::failover;
use crate::membership;
use crate::node::Node;
use crate::outcome::Report;
use crate::program::{Abilities, Program, Record};
use crate::transactions;
use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The scenarios for any number of nodes, in the order of the summary.
const ALONE: [&str; 20] = [
    "create topic",
    "produce",
    "from beginning",
    "headers",
    "large",
    "by timestamp",
    "gzip",
    "snappy",
    "lz4",
    "zstd",
    "join",
    "rebalance",
    "leave",
    "crash",
    "resume",
    "range",
    "roundrobin",
    "sticky",
    "cooperative-sticky",
    compacted::NAME,
];

/// All scenarios in the order of the summary.
pub fn names(nodes: usize) -> Vec<&'static str> {
    let dying: &[&str] = if nodes > 1 { &failover::NAMES } else { &[] };
    [&ALONE[..], &transactions::NAMES, dying].concat()
}

const CODECS: [&str; 4] = ["gzip", "snappy", "lz4", "zstd"];
const RECORDS: i64 = 100;
const LARGE_BYTES: usize = 900_000;
/// Record age: distinct from the broker's clock, but within the retention period.
const AGO: Duration = Duration::from_secs(3600);

/// A client under test: its program, the node, and the Java program, which creates topics if the
/// client cannot.
pub struct Bench<'a> {
    pub client: &'a Client,
    pub program: &'a Program,
    pub fallback: &'a Program,
    pub node: &'a Node,
}

impl Bench<'_> {
    pub fn topic(&self, purpose: &str) -> String {
        format!("{}-{purpose}", self.client.name)
    }

    pub fn create(&self, topic: &str, partitions: i32) -> Result<()> {
        let program = if self.client.creates_topics { self.program } else { self.fallback };
        program.create(&self.node.bootstrap, topic, partitions)
    }

    fn produce(
        &self,
        topic: &str,
        numbers: std::ops::Range<i64>,
        more: serde_json::Value,
    ) -> Result<()> {
        self.program.produce(&self.node.bootstrap, topic, numbers, &more)
    }

    fn consume(&self, topic: &str, count: usize, from: Option<i64>) -> Result<Vec<Record>> {
        self.program.consume(&self.node.bootstrap, topic, count, from)
    }

    /// Reads a whole topic, and checks that Java's consumer reads the same: a client may be able to
    /// read its own records although no other client can.
    fn read_back(&self, topic: &str, count: usize) -> Result<Vec<Record>> {
        let records = self.consume(topic, count, None)?;
        if self.client.name != "java" {
            let by_java = self.fallback.consume(&self.node.bootstrap, topic, count, None);
            let by_java = by_java.context("Java cannot read the records")?;
            let different = by_java.iter().find(|record| !records.contains(record));
            ensure!(by_java.len() == count && different.is_none(), "Java reads {different:?}");
        }
        Ok(records)
    }
}

pub fn run(bench: &Bench<'_>, report: &mut Report) {
    let prepared = compacted::prepare(bench);
    if bench.client.creates_topics {
        report.note("create topic", bench.create(&bench.topic("created"), 4));
    } else {
        report.absent("create topic");
    }
    report.note("produce", produce(bench));
    report.note("from beginning", from_beginning(bench));
    report.note("headers", headers(bench));
    report.note("large", large(bench));
    report.note("by timestamp", by_timestamp(bench));
    let abilities = bench.program.abilities();
    for codec in CODECS {
        if_able(codec, &abilities, |able| &able.codecs, report, || compressed(bench, codec));
    }
    membership::run(bench, report);
    membership::assignors(bench, &abilities, report);
    report.note(compacted::NAME, prepared.and_then(|()| compacted::check(bench)));
    transactions::run(bench, &abilities, report);
}

/// Runs a scenario for an optional feature. It is absent if the library lacks the feature, and
/// failed if the feature query failed.
pub fn if_able(
    name: &str,
    abilities: &Result<Abilities>,
    known: impl Fn(&Abilities) -> &Vec<String>,
    report: &mut Report,
    scenario: impl FnOnce() -> Result<()>,
) {
    match abilities {
        Err(error) => {
            report.note(name, Err(anyhow!("{error:#}")));
        }
        Ok(abilities) if known(abilities).iter().any(|has| has == name) => {
            report.note(name, scenario());
        }
        Ok(_) => report.absent(name),
    }
}

/// Produces to a topic that does not exist yet; all other scenarios create theirs.
fn produce(bench: &Bench<'_>) -> Result<()> {
    let topic = bench.topic("plain");
    bench.produce(&topic, 0..RECORDS, json!({}))?;
    has_numbers(&bench.read_back(&topic, RECORDS as usize)?, 0..RECORDS)
}

/// Consumes all partitions from the beginning.
fn from_beginning(bench: &Bench<'_>) -> Result<()> {
    let topic = bench.topic("several");
    bench.create(&topic, 3)?;
    bench.produce(&topic, 0..RECORDS, json!({}))?;
    has_numbers(&bench.consume(&topic, RECORDS as usize, None)?, 0..RECORDS)
}

fn headers(bench: &Bench<'_>) -> Result<()> {
    let topic = bench.topic("headers");
    bench.create(&topic, 2)?;
    bench.produce(&topic, 0..5, json!({"headers": true}))?;
    let records = bench.read_back(&topic, 5)?;
    has_numbers(&records, 0..5)?;
    for record in &records {
        let number = record.number().unwrap_or_default();
        let expected: String =
            format!("h{number}").bytes().map(|byte| format!("{byte:02x}")).collect();
        ensure!(
            record.headers.get("n") == Some(&expected),
            "header n of record {number}: {:?}",
            record.headers
        );
        // kcat takes headers as text, so it sends different bytes; they must come back unchanged.
        let binary = record.headers.get("bin").map(String::as_str);
        ensure!(
            matches!(binary, Some("00ff" | "01")),
            "header bin of record {number}: {:?}",
            record.headers
        );
    }
    Ok(())
}

fn large(bench: &Bench<'_>) -> Result<()> {
    let topic = bench.topic("large");
    bench.create(&topic, 2)?;
    // Send one by one: kafkajs puts all its input into one batch, which would be too large.
    for number in 0..3 {
        bench.produce(&topic, number..number + 1, json!({"size": LARGE_BYTES}))?;
    }
    let records = bench.read_back(&topic, 3)?;
    has_numbers(&records, 0..3)?;
    let short = records.iter().find(|record| record.size != LARGE_BYTES);
    ensure!(short.is_none(), "a record came back with {:?} bytes", short.map(|record| record.size));
    Ok(())
}

/// Produces two rounds with increasing timestamps. Reading from the second round's time must return
/// exactly the records at or after the first record with that time.
fn by_timestamp(bench: &Bench<'_>) -> Result<()> {
    let topic = bench.topic("time");
    bench.create(&topic, 1)?;
    let ago = (SystemTime::now() - AGO).duration_since(UNIX_EPOCH)?;
    let more = json!({"timestamp": u64::try_from(ago.as_millis())?});
    bench.produce(&topic, 0..5, more.clone())?;
    bench.produce(&topic, 5..10, more)?;
    let all = bench.consume(&topic, 10, None)?;
    has_numbers(&all, 0..10)?;
    let from = all[5].timestamp;
    ensure!(
        from > all[4].timestamp,
        "timestamps do not increase: {} after {}",
        from,
        all[4].timestamp
    );
    let later = bench.consume(&topic, 5, Some(from))?;
    has_numbers(&later, 5..10)
}

/// Produces several batches of large, similar records, so that compression pays off.
fn compressed(bench: &Bench<'_>, codec: &str) -> Result<()> {
    let topic = bench.topic(codec);
    bench.create(&topic, 2)?;
    bench.produce(&topic, 0..200, json!({"codec": codec, "size": 1000}))?;
    let records = bench.read_back(&topic, 200)?;
    has_numbers(&records, 0..200)
}

/// Checks for exactly these numbers, each once, in offset order within each partition.
pub fn has_numbers(records: &[Record], expected: std::ops::Range<i64>) -> Result<()> {
    let mut seen = BTreeMap::new();
    let mut ends = BTreeMap::new();
    for record in records {
        let Some(number) = record.number() else {
            bail!("a record came back changed: key {}, value {}", record.key, record.value);
        };
        if let Some(other) = seen.insert(number, record) {
            bail!(
                "record {number} was read twice, at {}-{} and {}-{}",
                other.partition,
                other.offset,
                record.partition,
                record.offset
            );
        }
        let end = ends.insert(record.partition, record.offset).unwrap_or(-1);
        ensure!(
            record.offset > end,
            "offset {} after {end} in partition {}",
            record.offset,
            record.partition
        );
    }
    let missing: Vec<i64> = expected.clone().filter(|number| !seen.contains_key(number)).collect();
    ensure!(missing.is_empty(), "records are missing: {missing:?}");
    let strange = seen.keys().find(|number| !expected.contains(number));
    ensure!(strange.is_none(), "record {strange:?} was not sent");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{has_numbers, if_able};
    use crate::outcome::{Kind, Outcome, Report};
    use crate::program::{Abilities, Record};

    fn record(number: i64, offset: i64) -> Record {
        Record {
            partition: 0,
            offset,
            key: format!("k{number}"),
            value: format!("v{number}"),
            size: 2,
            timestamp: 0,
            headers: Default::default(),
        }
    }

    #[test]
    fn a_failed_feature_query_fails_the_scenario_and_a_missing_feature_is_absent() {
        let mut report = Report::new("x", "x 1", Kind::Client);
        let can = Abilities { codecs: vec!["gzip".to_owned()], ..Abilities::default() };
        for (name, abilities) in [
            ("gzip", Ok(can.clone())),
            ("lz4", Ok(can)),
            ("zstd", Err(anyhow::anyhow!("still running after 60 s"))),
        ] {
            if_able(name, &abilities, |able| &able.codecs, &mut report, || Ok(()));
        }
        assert_eq!(report.outcome("gzip"), Some(&Outcome::Passed));
        assert_eq!(report.outcome("lz4"), Some(&Outcome::Absent));
        let failed = Outcome::Failed("still running after 60 s".to_owned());
        assert_eq!(report.outcome("zstd"), Some(&failed));
    }

    #[test]
    fn lost_duplicated_reordered_and_unexpected_records_are_each_reported() {
        assert!(has_numbers(&[record(0, 0), record(1, 1)], 0..2).is_ok());
        let printed = |records: &[Record]| has_numbers(records, 0..2).unwrap_err().to_string();
        assert!(printed(&[record(0, 0)]).contains("missing"));
        assert!(printed(&[record(0, 0), record(0, 1)]).contains("twice"));
        assert!(printed(&[record(0, 1), record(1, 0)]).contains("offset 0 after 1"));
        assert!(printed(&[record(0, 0), record(1, 1), record(7, 2)]).contains("was not sent"));
    }
}
