//! A node with a metrics port, its pages, and records and offsets that make lag predictable.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::Connection;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest};
use record::BatchBuilder;
use tempfile::TempDir;

use crate::node::address::own_host;
use crate::node::process::CapturedLog;
use crate::node::requests::{name, produce, text};
use crate::node::{Node, eventually};

/// The records of [`append`] are this far apart, so an age identifies its record.
const RECORD_DISTANCE_SECONDS: i64 = 1_000_000;
pub const KEEP_FOR_EVER: (&str, &str) = ("retention.ms", "-1");

/// A single node with two shards.
pub struct Observed {
    pub node: Node,
    pub log: CapturedLog,
    http: SocketAddr,
    pub data: TempDir,
}

impl Observed {
    pub fn start(settings: &[&str]) -> Observed {
        Observed::start_on(tempfile::tempdir().expect("a directory"), settings)
    }

    pub fn start_on(data: TempDir, settings: &[&str]) -> Observed {
        let http = SocketAddr::from((own_host(), 9644));
        let listen = format!("millrace.metrics.listen={http}");
        let settings = [&[&listen, "offsets.topic.num.partitions=2"], settings].concat();
        let (node, log) = Node::start_listening(data.path(), 2, &settings);
        Observed { node, log, http, data }
    }

    pub fn text(&self, path: &str) -> String {
        testkit::http::get(self.http, path, Duration::from_secs(30)).expect("a response").1
    }

    pub fn metrics(&self) -> Page {
        Page::parse(&self.text("/metrics"))
    }
}

/// The samples of one or more pages, by name and labels.
#[derive(Debug)]
pub struct Page(pub BTreeMap<String, Vec<f64>>);

impl Page {
    pub fn parse(text: &str) -> Page {
        let mut samples = BTreeMap::<String, Vec<f64>>::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (series, value) = line.rsplit_once(' ').expect("a sample");
            let series = series.strip_prefix("millrace_").unwrap_or(series);
            samples.entry(series.to_owned()).or_default().push(value.parse().expect("a number"));
        }
        Page(samples)
    }

    /// The value of a series, which must not appear twice. The prefix `millrace_` is left out.
    pub fn get(&self, series: &str) -> Option<f64> {
        let values = self.0.get(series)?;
        assert_eq!(values.len(), 1, "{series} appears more than once");
        Some(values[0])
    }

    /// The sum of the series that begin with `prefix`.
    pub fn sum(&self, prefix: &str) -> f64 {
        self.0.iter().filter(|(series, _)| series.starts_with(prefix)).flat_map(|it| it.1).sum()
    }

    pub fn mentions(&self, text: &str) -> bool {
        self.0.keys().any(|series| series.contains(text))
    }

    /// A group's lag in records, and the offset of the record that its lag in seconds is the age of.
    pub fn lag(&self, group: &str) -> Option<(f64, i64)> {
        let get = |unit| self.get(&format!("group_lag_{unit}{{group=\"{group}\"}}"));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs_f64();
        let offset = ((now - get("seconds")?) / RECORD_DISTANCE_SECONDS as f64).round() as i64;
        Some((get("records")?, offset))
    }
}

/// Appends one batch to an empty partition, through whichever of the nodes leads it.
pub fn append(nodes: &mut [Connection], topic: &str, partition: i32, records: i64) {
    let mut batch = BatchBuilder::new();
    for offset in 0..records {
        let timestamp = offset * RECORD_DISTANCE_SECONDS * 1000;
        batch.push(timestamp, None, Some(b"value"), &[]).expect("the record fits");
    }
    let batch = batch.finish().expect("a batch");
    eventually("an append", || {
        nodes.iter_mut().position(|node| produce(node, topic, [partition], batch) == [0])
    });
}

/// Commits an offset for a group without members. Returns the index of its coordinator in `nodes`.
pub fn commit(nodes: &mut [Connection], group: &str, at: (&str, i32), offset: i64) -> usize {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(at.1)
        .with_committed_offset(offset);
    let topic =
        OffsetCommitRequestTopic::default().with_name(name(at.0)).with_partitions(vec![partition]);
    let request =
        OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic]);
    eventually("a commit", || {
        nodes[0].call_up_to(&FindCoordinatorRequest::default().with_key(text(group)), 3).ok()?;
        nodes.iter_mut().position(|node| {
            node.call_up_to(&request, 9).is_ok_and(|it| it.topics[0].partitions[0].error_code == 0)
        })
    })
}
