//! Waits for all transactions to end before the final read, and records whether they did.

use crate::load::TOPIC;
use crate::recorder::{Recorder, now};
use anyhow::Result;
use client::{Client, Isolation, Start};
use serde_json::json;
use std::time::{Duration, Instant};

/// The processors' transaction timeout, the interval of its check, and some slack.
const END_TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The checker reports the partitions whose last stable offset stays below the high watermark.
pub fn wait_until_ended(bootstrap: &str, recorder: &Recorder) -> Result<()> {
    let (mut client, deadline) = (Client::connect(bootstrap)?, Instant::now() + END_TIMEOUT);
    let mut ends = |isolation| client.isolated_reader(TOPIC, None, Start::End, isolation)?.ends();
    let (all, stable) = loop {
        let (all, stable) = (ends(Isolation::ReadUncommitted)?, ends(Isolation::ReadCommitted)?);
        if all == stable || Instant::now() > deadline {
            break (all, stable);
        }
        std::thread::sleep(POLL_INTERVAL);
    };
    let mut told = Vec::new();
    for (kind, ends) in [("high_watermark", all), ("last_stable_offset", stable)] {
        told.extend(
            ends.iter().map(|(index, end)| json!({kind: [format!("{TOPIC}-{index}"), end]})),
        );
    }
    let first_op = recorder.add_program();
    for event in ["invoke", "ok"] {
        let line = json!({"id": 0, "process": 0, "time": now(), "type": event, "op": "observe", "told": told});
        recorder.note(first_op, &line.to_string())?;
    }
    Ok(())
}
