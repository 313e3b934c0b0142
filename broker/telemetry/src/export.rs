//! The clients' latest values as OpenMetrics series.
//!
//! `org.apache.kafka.producer.record.send.total` becomes `kafka_client_producer_record_send_total`.
//! Every family has the type `unknown`: clients choose the names, and two that disagreed about a
//! type would otherwise make the whole page invalid.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Client;
use crate::otlp::DataPoint;

const NAME_BYTES_MAX: usize = 200;
/// The limit on all label names and values of one series, before escaping.
const LABEL_BYTES_MAX: usize = 1024;

/// A metric name and its rendered labels.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Series {
    name: String,
    labels: String,
}

impl Series {
    /// `None` if the name or the labels are too long.
    pub fn of(point: &DataPoint<'_>, client: &Client) -> Option<Series> {
        let attributes = point.resource.iter().chain(point.attributes);
        // The identity comes last, so that it replaces attributes with the same names.
        let identity =
            [("client_id", &*client.client_id), ("client_instance_id", &client.instance_id)];
        let pairs = attributes.map(|(key, value)| (&**key, &**value)).chain(identity);
        let bytes: usize = pairs.clone().map(|(key, value)| key.len() + value.len()).sum();
        if point.name.len() > NAME_BYTES_MAX || bytes > LABEL_BYTES_MAX {
            return None;
        }
        let pairs = pairs.filter(|(key, _)| key.starts_with(|c: char| c.is_ascii_alphabetic()));
        let unique: BTreeMap<String, &str> =
            pairs.map(|(k, value)| (identifier(k), value)).collect();
        let labels = unique.iter().map(|(key, value)| format!("{key}=\"{}\"", escape(value)));
        let name = point.name.strip_prefix("org.apache.kafka.").unwrap_or(point.name);
        Some(Series { name: identifier(name), labels: labels.collect::<Vec<_>>().join(",") })
    }
}

fn identifier(text: &str) -> String {
    text.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

fn escape(value: &str) -> String {
    let escaped = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    escaped.replace(char::is_control, " ")
}

/// The values of one client's latest push.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    pub values: BTreeMap<Series, f64>,
    pub expires_ms: i64,
}

/// The snapshots by client instance id. The lock is held only to copy pointers.
#[derive(Debug, Default)]
pub struct ExportedSeries(Mutex<BTreeMap<String, Arc<Snapshot>>>);

impl ExportedSeries {
    /// Appends the families of the clients that have not expired at this wall-clock time.
    pub fn render(&self, now_ms: i64, out: &mut String) {
        let snapshots: Vec<Arc<Snapshot>> = self.snapshots().values().cloned().collect();
        let live = snapshots.iter().filter(|snapshot| snapshot.expires_ms > now_ms);
        let mut samples: Vec<_> = live.flat_map(|snapshot| &snapshot.values).collect();
        samples.sort_unstable_by_key(|(series, _)| *series);
        for family in samples.chunk_by(|a, b| a.0.name == b.0.name) {
            let _ = writeln!(out, "# TYPE kafka_client_{} unknown", family[0].0.name);
            for (Series { name, labels }, value) in family {
                let _ = writeln!(out, "kafka_client_{name}{{{labels}}} {value}");
            }
        }
    }

    pub(crate) fn snapshots(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Snapshot>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
