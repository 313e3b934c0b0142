//! Compaction may remove a record only if a later one has the same key.

use checker::*;

/// Sends the values 0 to 3 with the keys a, b, a, c, then reads `found` as the last reader.
fn anomalies(found: &[u64]) -> Vec<AnomalyKind> {
    let mut history = History::builder();
    let partition = history.partition("t-0");
    for (value, key) in (0..).zip([1, 2, 1, 3]) {
        let op = history.invoke(1, OpKind::Send, value);
        history.send(op, partition, value);
        history.keyed(partition, value, key);
        history.acknowledged(op, partition, value, value as i64);
        history.complete(op, Outcome::Ok, value);
    }
    let op = history.invoke(2, OpKind::Poll, 10);
    found.iter().for_each(|value| history.read(op, partition, *value as i64, *value));
    history.complete(op, Outcome::Ok, 11);
    history.read_to_the_end_by(2);
    check(&history.finish()).anomalies.iter().map(Anomaly::kind).collect()
}

#[test]
fn a_superseded_record_may_be_missing() {
    assert_eq!(anomalies(&[0, 1, 2, 3]), []);
    assert_eq!(anomalies(&[1, 2, 3]), []);
}

#[test]
fn the_newest_record_of_a_key_must_be_found() {
    assert_eq!(anomalies(&[2, 3]), [AnomalyKind::LostWrite]);
    assert_eq!(anomalies(&[0, 1, 3]), [AnomalyKind::LostWrite, AnomalyKind::IntPollSkip]);
    assert_eq!(anomalies(&[1, 2]), [AnomalyKind::Unseen]);
}
