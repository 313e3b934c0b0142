//! The vocabulary of all runs and tests: partitions, record values and the result of a run.

use protocol::StrBytes;
use protocol::messages::TopicName;
use std::collections::BTreeMap;
use std::time::Duration;

pub const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The result of a run.
#[derive(Debug)]
pub struct Verdict {
    pub trace_hash: u64,
    pub virtual_time: Duration,
    pub crashes: u64,
    pub acknowledged: u64,
    pub marks: BTreeMap<&'static str, u64>,
    /// `None` if the run passed.
    pub failure: Option<String>,
}

/// How many disk operations lie between two power cuts of a test. The full tier skips none.
#[cfg(test)]
pub fn crash_stride(in_gate: usize) -> usize {
    if std::env::var_os("EVERY_CRASH_POINT").is_some() { 1 } else { in_gate }
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// A topic name and a partition index.
pub type TopicPartition = (String, i32);

/// The record bytes for `value`: the number, then filler whose length and content derive from it.
pub fn payload(value: u64, bytes_max: u64) -> Vec<u8> {
    let filler = value.wrapping_mul(0x9E37_79B9_7F4A_7C15) % bytes_max;
    let mut bytes = value.to_be_bytes().to_vec();
    bytes.extend((0..filler).map(|at| (value ^ at.wrapping_mul(31)) as u8));
    bytes
}
