//! Finds what a follower was doing while a record waited for it.
//!
//! The nodes' reports are matched by their wall clocks. An event must cover half of the wait, so
//! clocks that differ by more than that yield no cause.

use std::ops::Range;

use serde_json::Value;

use super::causes::causes_of;
use super::report::items;

/// The main cause of the pause or the write of `record`'s follower that explains the wait for it.
pub fn follower_cause(record: &Value, nodes: &[Value]) -> Option<String> {
    let waited_us = record["causes_us"]["follower"].as_i64()?;
    let follower = nodes.iter().find(|node| node["node"] == record["follower"])?;
    let end_us = span_us(record)?.end;

    let covers_half = |event: &&Value| {
        let shard = &record["follower_shard"];
        let overlap_us = |it: Range<i64>| it.end.min(end_us) - it.start.max(end_us - waited_us);
        (shard.is_null() || *shard == event["shard"])
            && span_us(event).is_some_and(|span| 2 * overlap_us(span) >= waited_us)
    };
    // A pause also stretches the writes that are in progress.
    match items(&follower["pauses"]).find(covers_half) {
        Some(pause) => causes_of(pause).first().map(|(cause, _)| (*cause).to_owned()),
        None => items(&follower["drive_waits"]).find(covers_half).map(|_| "drive".to_owned()),
    }
}

/// The wall-clock time of an entry, in microseconds.
pub fn span_us(entry: &Value) -> Option<Range<i64>> {
    let start_us = entry["time_ms"].as_i64()?.checked_mul(1_000)?;
    Some(start_us..start_us.checked_add(entry["duration_us"].as_i64()?)?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The cause of a wait from 1,000 to 1,100 ms for shard 1 of node 2, which has one pause there.
    fn cause(shard: u16, pause_ms: i64, drive_waits: Value) -> Option<String> {
        let record = json!({
            "time_ms": 1_000, "duration_us": 100_000, "causes_us": {"follower": 100_000},
            "follower": 2, "follower_shard": 1,
        });
        let pause = json!({
            "time_ms": pause_ms, "duration_us": 100_000, "shard": shard,
            "causes_us": {"cpu": 1_000, "host": 99_000},
        });
        follower_cause(
            &record,
            &[json!({"node": 2, "pauses": [pause], "drive_waits": drive_waits})],
        )
    }

    #[test]
    fn only_an_event_on_the_followers_shard_that_covers_half_of_the_wait_is_its_cause() {
        let write = || json!([{"time_ms": 1_010, "duration_us": 80_000, "shard": 1}]);
        assert_eq!(cause(1, 990, write()).as_deref(), Some("host"));
        assert_eq!(cause(1, 940, write()).as_deref(), Some("drive"));
        assert_eq!(cause(1, 940, json!([])), None);
        assert_eq!(cause(0, 990, json!([])), None);
    }
}
