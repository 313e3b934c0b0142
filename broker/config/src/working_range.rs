//! Values that Kafka accepts but that a node cannot work with: a period of zero would spin a core,
//! and two billion partitions would exhaust its memory. The nearest workable value is used
//! instead, with a warning.

use crate::value::Value;
use crate::warning::Warning;

/// Key, smallest and largest value in use.
const RANGES: &[(&str, i64, i64)] = &[
    ("log.cleaner.backoff.ms", 10, i64::MAX),
    ("log.cleaner.dedupe.buffer.size", 1 << 20, i64::MAX),
    ("log.retention.check.interval.ms", 10, i64::MAX),
    ("offsets.retention.check.interval.ms", 100, i64::MAX),
    ("broker.heartbeat.interval.ms", 50, i64::MAX),
    // Twice the longest heartbeat interval; with less, healthy nodes are fenced over and over.
    ("broker.session.timeout.ms", 1_000, i64::MAX),
    ("group.initial.rebalance.delay.ms", 0, i64::MAX),
    // Zero would close the listeners to the request that raises the rate again.
    ("max.connection.creation.rate", 1, i64::MAX),
    // The limits of any topic. Kafka starts outside them, and then cannot create the topic.
    ("offsets.topic.segment.bytes", 1 << 20, i64::MAX),
    ("offsets.topic.num.partitions", 1, 10_000),
];

/// The value that the node uses when `name` is set to `value`.
pub(crate) fn clamp(name: &str, value: i64) -> i64 {
    let range = RANGES.iter().find(|(key, ..)| *key == name);
    range.map_or(value, |(_, min, max)| value.clamp(*min, *max))
}

/// A warning if the node cannot use `value` as it is.
pub(crate) fn warning(name: &str, value: &Value) -> Option<Warning> {
    let Value::Integer(wanted) = *value else { return None };
    let used = clamp(name, wanted);
    if used == wanted {
        return Warning::for_batch_size(name, value);
    }
    let side = if wanted < used { "below the smallest" } else { "above the largest" };
    Some(Warning::about(name, &format!("is {side} supported value; using {used}")))
}
