//! Compacted topics as consumers see them.

use crate::node::records::create;
use crate::node::segments::*;
use crate::node::{Node, eventually};

const FAST_CLEANER: &str = "log.cleaner.backoff.ms=20";
const COMPACT: (&str, &str) = ("cleanup.policy", "compact");

/// kafkajs stalls on a response without records, and kafka-go on adjacent empty batches.
#[test]
fn a_fetch_at_any_offset_returns_records_and_no_empty_batches() {
    const RECORDS: u32 = 45;
    let data = tempfile::tempdir().unwrap();
    let settings = [FAST_CLEANER, "millrace.checkpoint.interval.ms=100"];
    let node = Node::start(data.path(), 1, &settings);
    create(&node, "t", 1, &[COMPACT, SMALL_SEGMENTS, ("min.cleanable.dirty.ratio", "0.01")]);
    // Each record has a producer of its own, whose last batch stays as an empty one.
    (0..RECORDS / 3).for_each(|_| write_large(&node.address, 0..3));
    eventually("the closed segments are compacted", || {
        let stored = headers(&stored_bytes(&data.path().join("t-0")));
        (stored.iter().filter(|batch| batch.records_count == 0).count() >= 37).then_some(())
    });
    assert!(node.stop().success());
    let node = Node::start(data.path(), 1, &[]);
    let mut connection = node.connect();
    for offset in 0..i64::from(RECORDS) {
        let batches = headers(&fetch_batches(&mut connection, offset).unwrap());
        let counts: Vec<i32> = batches.iter().map(|batch| batch.records_count).collect();
        assert!(!counts.is_empty() && !counts.contains(&0), "offset {offset}: {counts:?}");
        assert_eq!(batches[0].base_offset, offset.max(37));
    }
}

#[test]
fn a_deleted_value_goes_after_the_maximum_lag_without_further_writes_or_periodic_checkpoints() {
    let data = tempfile::tempdir().unwrap();
    let settings = ["log.cleaner.backoff.ms=3600000", "millrace.checkpoint.interval.ms=3600000"];
    let node = Node::start(data.path(), 1, &settings);
    create(&node, "t", 1, &[COMPACT, ("max.compaction.lag.ms", "300")]);
    write_record(&node.address, 0, 1, Some(b"kept".to_vec()));
    write_record(&node.address, 0, 2, Some(b"erased".to_vec()));
    write_record(&node.address, 0, 2, None);
    let mut connection = node.connect();
    eventually("the value is gone", || {
        (fetch_keys(&mut connection, 0) == Ok([1].into())).then_some(())
    });
}
