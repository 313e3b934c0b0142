//! The tables of `top`, computed from two samples.

use super::sample::{Sample, Values};
use crate::output::{printable, size_or_dash};
use indicatif::HumanCount;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

#[derive(Clone, Copy)]
pub enum Unit {
    Text,
    Count,
    Bytes,
    Percent,
    Milliseconds,
    Seconds,
}

/// The heading, the JSON field and the unit.
type Column = (&'static str, &'static str, Unit);

const SHARD_COLUMNS: &[Column] = &[
    ("node", "node", Unit::Text),
    ("shard", "shard", Unit::Count),
    ("busy", "busy", Unit::Percent),
    ("requests/s", "requests_per_second", Unit::Count),
    ("queue", "queue_depth", Unit::Count),
    ("stalls", "stalls", Unit::Count),
    ("WAL sync", "wal_sync_seconds", Unit::Milliseconds),
    ("partitions", "partitions", Unit::Count),
];
const TOPIC_COLUMNS: &[Column] = &[
    ("topic", "topic", Unit::Text),
    ("partitions", "partitions", Unit::Count),
    ("records in/s", "records_in_per_second", Unit::Count),
    ("bytes in/s", "bytes_in_per_second", Unit::Bytes),
    ("bytes out/s", "bytes_out_per_second", Unit::Bytes),
    ("size", "size_bytes", Unit::Bytes),
];
const GROUP_COLUMNS: &[Column] = &[
    ("group", "group", Unit::Text),
    ("type", "group_type", Unit::Text),
    ("state", "state", Unit::Text),
    ("members", "members", Unit::Count),
    ("lag", "lag", Unit::Count),
    ("lag time", "lag_seconds", Unit::Seconds),
];

pub struct Section {
    pub title: &'static str,
    pub columns: &'static [Column],
    /// Null where a value is unknown.
    pub rows: Vec<Vec<Value>>,
}

pub struct Report {
    pub summary: String,
    pub sections: [Section; 3],
    pub notes: Vec<String>,
    pub warnings: Vec<String>,
}

/// The values of one shard, topic or group in two samples.
struct Change<'a> {
    old: Option<&'a Values>,
    new: Option<&'a Values>,
    seconds: f64,
}

impl Change<'_> {
    fn gauge(&self, name: &str) -> Option<f64> {
        self.new?.get(name).copied()
    }

    fn count(&self, name: &str) -> Option<u64> {
        self.gauge(name).map(|value| value as u64)
    }

    /// Unknown if the counter went down, as it does when a node restarts.
    fn rate(&self, name: &str) -> Option<f64> {
        let increase = self.gauge(name)? - self.old?.get(name)?;
        (increase >= 0.0).then(|| increase / self.seconds)
    }
}

impl Report {
    /// Rates are unknown without an older sample.
    pub fn new(old: Option<&Sample>, new: &Sample) -> Report {
        let seconds = old.map_or(0.0, |old| (new.taken_at - old.taken_at).as_secs_f64());
        let partitions: usize = new.topics.values().sum();
        let (nodes, topics, groups) = (new.nodes, new.topics.len(), new.groups.len());
        Report {
            summary: format!(
                "nodes: {nodes}, topics: {topics}, partitions: {partitions}, groups: {groups}"
            ),
            sections: [
                Section {
                    title: "shards",
                    columns: SHARD_COLUMNS,
                    rows: shard_rows(old, new, seconds),
                },
                Section {
                    title: "topics",
                    columns: TOPIC_COLUMNS,
                    rows: topic_rows(old, new, seconds),
                },
                Section { title: "groups", columns: GROUP_COLUMNS, rows: group_rows(new) },
            ],
            notes: new.notes.clone(),
            warnings: new.warnings.clone(),
        }
    }

    pub fn as_json(&self) -> Value {
        let mut value = json!({ "notes": self.notes, "warnings": self.warnings });
        for section in &self.sections {
            let fields = || section.columns.iter().map(|(_, field, _)| (*field).to_owned());
            let object =
                |row: &Vec<Value>| fields().zip(row.iter().cloned()).collect::<Map<_, _>>();
            value[section.title] = section.rows.iter().map(object).collect();
        }
        value
    }
}

impl Section {
    pub fn headings(&self) -> Vec<&'static str> {
        self.columns.iter().map(|(heading, ..)| *heading).collect()
    }

    pub fn cells(&self, row: &[Value]) -> Vec<String> {
        let cell = |((.., unit), value): (&Column, &Value)| match (unit, value.as_f64()) {
            (Unit::Text, _) | (_, None) => printable(value.as_str().unwrap_or("-")),
            (Unit::Count, Some(count)) => HumanCount(count.round() as u64).to_string(),
            (Unit::Bytes, Some(bytes)) => size_or_dash(Some(bytes as u64)),
            (Unit::Percent, Some(share)) => format!("{:.0} %", share * 100.0),
            (Unit::Milliseconds, Some(seconds)) => format!("{:.2} ms", seconds * 1000.0),
            (Unit::Seconds, Some(seconds)) => format!("{seconds:.1} s"),
        };
        self.columns.iter().zip(row).map(cell).collect()
    }
}

fn shard_rows(old: Option<&Sample>, new: &Sample, seconds: f64) -> Vec<Vec<Value>> {
    let row = |(key, values): (&(String, u32), _)| {
        let old = old.and_then(|old| old.metrics.shards.get(key));
        let shard = Change { old, new: Some(values), seconds };
        let syncs = shard.rate("shard_wal_sync_seconds_count").filter(|syncs| *syncs > 0.0);
        let sync = shard.rate("shard_wal_sync_seconds_sum").zip(syncs).map(|(sum, n)| sum / n);
        vec![
            json!(key.0),
            json!(key.1),
            json!(shard.rate("shard_busy_seconds_total").map(|busy| busy.min(1.0))),
            json!(shard.rate("shard_requests_total")),
            json!(shard.count("shard_queue_depth")),
            json!(shard.count("shard_stalls_total")),
            json!(sync),
            json!(shard.count("shard_partitions")),
        ]
    };
    new.metrics.shards.iter().map(row).collect()
}

/// The busiest topic comes first.
fn topic_rows(old: Option<&Sample>, new: &Sample, seconds: f64) -> Vec<Vec<Value>> {
    // By partition, so that one whose leader is missing in either sample causes no jump.
    let mut appended: BTreeMap<&str, i64> = BTreeMap::new();
    for (partition, end) in &new.end_offsets {
        if let Some(old_end) = old.and_then(|old| old.end_offsets.get(partition)) {
            *appended.entry(&partition.0).or_default() += (end - old_end).max(0);
        }
    }
    let row = |(name, partitions): (&String, &usize)| {
        let old = old.and_then(|old| old.metrics.topics.get(name));
        let topic = Change { old, new: new.metrics.topics.get(name), seconds };
        vec![
            json!(name),
            json!(partitions),
            json!(appended.get(name.as_str()).map(|records| *records as f64 / seconds)),
            json!(topic.rate("topic_bytes_in_total")),
            json!(topic.rate("topic_bytes_out_total")),
            json!(topic.count("topic_size_bytes").or(new.sizes.get(name).copied())),
        ]
    };
    descending(new.topics.iter().map(row).collect(), 2)
}

/// The group with the most lag comes first.
fn group_rows(new: &Sample) -> Vec<Vec<Value>> {
    let rows = new.groups.iter().map(|(group, lag)| {
        let values = Change { old: None, new: new.metrics.group(&group.id), seconds: 0.0 };
        vec![
            json!(group.id),
            json!(group.group_type),
            json!(group.state),
            json!(values.count("group_members")),
            json!(values.count("group_lag_records").or(lag.map(i64::unsigned_abs))),
            json!(values.gauge("group_lag_seconds")),
        ]
    });
    descending(rows.collect(), 4)
}

fn descending(mut rows: Vec<Vec<Value>>, column: usize) -> Vec<Vec<Value>> {
    let key = |row: &[Value]| row[column].as_f64().unwrap_or(0.0);
    rows.sort_by(|a, b| key(b).total_cmp(&key(a)));
    rows
}

#[cfg(test)]
pub mod tests {
    use super::super::sample::Metrics;
    use super::*;
    use client::{Group, Typed};
    use std::time::{Duration, Instant};

    /// Two seconds in which topic `b` gets 10 records.
    pub fn report() -> Report {
        let begin = Instant::now();
        let sample = |step: u32| {
            let mut metrics = Metrics::default();
            let text = format!(
                "millrace_node_info{{node=\"7\",cluster=\"c\"}} 1\n\
                 millrace_shard_busy_seconds_total{{shard=\"0\"}} {step}\n\
                 millrace_topic_bytes_in_total{{topic=\"b\"}} {}\n\
                 millrace_topic_bytes_out_total{{topic=\"b\"}} {}\n",
                step * 4096,
                1 - step,
            );
            metrics.add("a:1", &text);
            let [id, group_type, protocol_type, state] =
                ["g\x1b[2J", "classic", "consumer", "Empty"].map(str::to_owned);
            Sample {
                taken_at: begin + Duration::from_secs(2) * step,
                nodes: 1,
                topics: [("a".to_owned(), 1), ("b".to_owned(), 1)].into(),
                end_offsets: [(("b".to_owned(), 0), i64::from(step) * 10)].into(),
                sizes: BTreeMap::new(),
                groups: vec![(
                    Typed { group_type, group: Group { id, protocol_type, state } },
                    Some(1234),
                )],
                metrics,
                notes: Vec::new(),
                warnings: Vec::new(),
            }
        };
        Report::new(Some(&sample(0)), &sample(1))
    }

    #[test]
    fn counters_become_rates_and_one_that_was_reset_is_unknown() {
        let first_rows = report().sections.map(|it| it.cells(&it.rows[0]).join("|"));
        let groups = r"g\u{1b}[2J|classic|Empty|-|1,234|-";
        assert_eq!(first_rows, ["7|0|50 %|-|-|-|-|-", "b|1|5|2.00 KiB|-|-", groups]);
        assert_eq!(report().as_json()["topics"][0]["records_in_per_second"], 5.0);
    }
}
