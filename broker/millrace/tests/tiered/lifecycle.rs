//! Upload, cold reads, deletion and a failing store, with the directory of `millrace dev`.

use std::fs;

use protocol::ErrorCode;

use super::tiers::*;
use crate::node::records::create;
use crate::node::requests::{TOPIC, alter, alter_topic, delete_records, known};
use crate::node::{Node, eventually};
use crate::share_groups::transactions::Producer;

#[test]
fn uploaded_records_survive_a_crash_and_leave_the_bucket_when_they_are_deleted() {
    let data = tempfile::tempdir().unwrap();
    let (node, bucket) = (Node::start(data.path(), 2, &PROMPT), data.path().join(".remote"));
    create(&node, "t", 1, &COLD);
    write(&mut node.connect(), 0..30);
    let (mut aborted, mut committed) = (Producer::new(&node, "a"), Producer::new(&node, "c"));
    assert_eq!((aborted.send(), committed.send()), (30, 32));
    write(&mut node.connect(), 34..50);
    aborted.end(false);
    committed.end(true);
    wait_until_cold(&mut node.connect(), 52);
    let is_empty = |log: &std::path::PathBuf| fs::metadata(log).is_ok_and(|it| it.len() == 0);
    eventually("no local records", || {
        logs(&data.path().join("t-0")).iter().all(is_empty).then_some(())
    });
    node.kill();

    let partition = logs(&bucket)[0].ancestors().nth(2).unwrap().to_owned();
    let orphan = partition.join(format!("{:020}-{:020}-0-{:016x}", 52, 60, 7));
    fs::create_dir(&orphan).unwrap();
    fs::write(orphan.join("00000.log#1"), "interrupted").unwrap();
    let node = Node::start(data.path(), 1, &PROMPT);
    let connection = &mut node.connect();
    assert_eq!(read(&node.address), Vec::from_iter((0..30).chain(32..50)));
    let found = [EARLIEST, LATEST_TIERED, 1_017].map(|at| offset(connection, at));
    assert_eq!(found, [0, 51, 17].map(Some));
    assert!(matches!(offset(connection, MAX_TIMESTAMP), Some(50 | 51)), "one of the markers");
    eventually("the orphan is collected", || (!orphan.exists()).then_some(()));

    let before = logs(&bucket).len();
    assert_eq!(delete_records(connection, "t", [0], 20, 30_000), [(ErrorCode::None, 20)]);
    assert_eq!(known(fetch_at(connection, 19).error_code), ErrorCode::OffsetOutOfRange);
    assert_eq!((offset(connection, 0), read(&node.address)[0]), (Some(20), 20));
    eventually("DeleteRecords reaches the bucket", || (logs(&bucket).len() < before).then_some(()));
    alter_topic(&node, "t", "retention.bytes", Some("5000"));
    eventually("retention", || (offset(connection, EARLIEST)? > 20).then_some(()));
    assert!(!logs(&bucket).is_empty());
    node.client().delete_topic("t").unwrap();
    eventually("the topic's deletion reaches the bucket", || {
        logs(&bucket).is_empty().then_some(())
    });
}

#[test]
fn a_failing_store_delays_only_uploads_and_cold_reads_and_corruption_is_detected() {
    let data = tempfile::tempdir().unwrap();
    let (node, log) = Node::start_listening(data.path(), 1, &PROMPT);
    let (bucket, away) = (data.path().join(".remote"), data.path().join(".away"));
    create(&node, "t", 1, &COLD);
    let connection = &mut node.connect();
    write(connection, 0..10);
    wait_until_cold(connection, 10);

    // The node may recreate the directory between the two steps.
    eventually("a file in place of the bucket", || {
        let _ =
            if away.exists() { fs::remove_dir_all(&bucket) } else { fs::rename(&bucket, &away) };
        fs::write(&bucket, "").ok()
    });
    write(connection, 10..30);
    log.wait_for("a request to the object store failed");
    let (cold, tail) = (fetch_at(connection, 0), fetch_at(connection, 10));
    assert_eq!((cold.error_code, cold.records.unwrap_or_default().len()), (0, 0));
    assert!(!tail.records.unwrap().is_empty());
    assert_eq!(offset(connection, EARLIEST_LOCAL), Some(10));

    // The base offset is not covered by the batch's own checksum.
    let first = logs(&away).remove(0);
    let valid = fs::read(&first).unwrap();
    fs::write(&first, [&[1], &valid[1..]].concat()).unwrap();
    let link = data.path().join(".link");
    std::os::unix::fs::symlink(&away, &link).unwrap();
    fs::rename(&link, &bucket).unwrap();
    wait_until_cold(connection, 30);
    let is_corrupt = |code| known(code) == ErrorCode::CorruptMessage;
    eventually("the error", || is_corrupt(fetch_at(connection, 0).error_code).then_some(()));
    log.wait_for("checksum mismatch");
    fs::write(&first, valid).unwrap();
    eventually("the restored object", || (fetch_at(connection, 0).error_code == 0).then_some(()));
    assert_eq!(read(&node.address), Vec::from_iter(0..30));

    let mut set = |key, value| alter(connection, TOPIC, "t", key, Some(value));
    assert_eq!(set("cleanup.policy", "compact"), ErrorCode::InvalidConfig);
    assert_eq!(set("remote.storage.enable", "false"), ErrorCode::InvalidConfig);
    assert_eq!(set("remote.log.delete.on.disable", "true"), ErrorCode::None);
    assert_eq!(set("remote.storage.enable", "false"), ErrorCode::None);
    eventually("the remote segments are deleted", || logs(&away).is_empty().then_some(()));
    assert_eq!([EARLIEST, LATEST_TIERED].map(|at| offset(connection, at)), [Some(30), Some(-1)]);
}

#[test]
fn a_vanished_store_counts_as_failing_until_its_identity_is_back() {
    let data = tempfile::tempdir().unwrap();
    let (bucket, away) = (data.path().join(".remote"), data.path().join(".away"));
    let node = Node::start(data.path(), 1, &PROMPT);
    create(&node, "t", 1, &COLD);
    write(&mut node.connect(), 0..10);
    wait_until_cold(&mut node.connect(), 10);
    assert!(node.stop().success());
    fs::rename(&bucket, &away).unwrap();

    let (node, log) = Node::start_listening(data.path(), 1, &PROMPT);
    let connection = &mut node.connect();
    write(connection, 10..30);
    log.wait_for("unmounted, emptied or not this cluster's");
    let cold = fetch_at(connection, 0);
    assert_eq!((cold.error_code, cold.records.unwrap_or_default().len()), (0, 0));
    assert_eq!(offset(connection, EARLIEST_LOCAL), Some(10));
    assert!(!bucket.exists());

    fs::rename(&away, &bucket).unwrap();
    wait_until_cold(connection, 30);
    assert_eq!(read(&node.address), Vec::from_iter(0..30));
}
