//! Acknowledged records survive kill -9, shutdown and a change of the shard count; and the
//! conditions under which a node rejects writes or fails to start.

use std::path::Path;
use std::process::Command;

use crate::node;
use crate::node::Node;
use crate::node::records::{assert_once_each, create, read_all, write};
use crate::node::requests::{batch, produce};
use client::{ClientError, NewRecord, Start};
use protocol::ErrorCode;
use raft_group::EntryKind;
use record::Codec;

/// Small files and short intervals: checkpoints, rolls and recycled WAL files happen within seconds
/// of load.
const BUSY: [&str; 4] = [
    "millrace.wal.file.bytes=4194304",
    "millrace.checkpoint.interval.ms=100",
    "millrace.tail.cache.bytes=4194304",
    "log.segment.bytes=1048576",
];

#[test]
fn acknowledged_records_survive_kills_with_changing_numbers_of_shards() {
    let data = tempfile::tempdir().unwrap();
    let mut written = 0;
    for (round, shards) in [2, 3, 1, 4, 2].into_iter().enumerate() {
        let node = Node::start(data.path(), shards, &BUSY);
        if round == 0 {
            create(&node, "log", 5, &[]);
        } else {
            assert_once_each(&read_all(&node, "log"), written);
        }
        write(&node, "log", written, written + 4_000, 1_000);
        written += 4_000;
        node.kill();
    }
    let node = Node::start(data.path(), 2, &BUSY);
    assert_once_each(&read_all(&node, "log"), written);
    assert!(node.stop().success());
    let node = Node::start(data.path(), 3, &BUSY);
    assert_once_each(&read_all(&node, "log"), written);
}

#[test]
fn a_deleted_topic_stays_deleted_and_its_name_can_be_used_again() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &BUSY);
    create(&node, "again", 2, &[]);
    write(&node, "again", 0, 3_000, 1_000);
    node.client().delete_topic("again").expect("the topic is deleted");
    create(&node, "again", 3, &[]);
    write(&node, "again", 5_000, 5_100, 100);
    node.kill();
    let node = Node::start(data.path(), 1, &BUSY);
    let seen = read_all(&node, "again");
    assert_eq!(seen.keys().copied().collect::<Vec<_>>(), (5_000..5_100).collect::<Vec<_>>());
}

#[test]
fn a_topic_with_memory_durability_survives_an_orderly_stop() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    create(&node, "fast", 1, &[("millrace.durability", "memory")]);
    write(&node, "fast", 0, 1_000, 100);
    assert!(node.stop().success());
    let left = |name| std::fs::read_to_string(data.path().join(name)).expect("Kafka's files");
    assert_eq!(left("recovery-point-offset-checkpoint"), "0\n1\nfast 0 1000\n");
    assert!(left(".kafka_cleanshutdown").contains("brokerEpoch"));
    let node = Node::start(data.path(), 2, &[]);
    assert!(!data.path().join(".kafka_cleanshutdown").exists());
    assert_once_each(&read_all(&node, "fast"), 1_000);
}

#[test]
fn a_stop_with_too_many_logs_to_close_does_not_claim_a_clean_shutdown_to_kafka() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["millrace.stop.close.partitions.max=0"]);
    create(&node, "wide", 3, &[]);
    write(&node, "wide", 0, 300, 100);
    assert!(node.stop().success());
    assert!(data.path().join("log-start-offset-checkpoint").exists());
    assert!(!data.path().join(".kafka_cleanshutdown").exists());
    let node = Node::start(data.path(), 1, &[]);
    assert_once_each(&read_all(&node, "wide"), 300);
}

#[test]
fn a_nearly_full_disk_rejects_produce_with_a_retriable_error_and_serves_reads() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    create(&node, "full", 1, &[("retention.ms", "-1")]);
    write(&node, "full", 0, 10, 100);
    assert!(node.stop().success());
    let node = Node::start(data.path(), 1, &["millrace.disk.reserve.bytes=9000000000000000000"]);
    let rejected = node::eventually("produce is rejected", || {
        let mut client = node.client();
        let mut writer = client.writer("full", None, Codec::None).expect("the topic exists");
        let record = NewRecord { value: Some(b"77".to_vec()), ..Default::default() };
        writer.write(&record).and_then(|()| writer.flush().map(drop)).err()
    });
    let code = rejected.code().expect("a broker error code");
    assert_eq!(code.name(), "KAFKA_STORAGE_ERROR");
    assert!(code.is_retriable());
    assert!(read_all(&node, "full").len() >= 10);
}

/// Runs `millrace dev` with these settings, expects it to fail, and returns its standard error.
fn rejected(data: &Path, settings: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
    command.args(["dev", "--port", "0", "--data"]).arg(data);
    for setting in settings {
        command.args(["--set", setting]);
    }
    String::from_utf8_lossy(&node::process::rejected(command).stderr).into_owned()
}

#[test]
fn a_node_that_cannot_start_says_why_in_one_sentence() {
    let data = tempfile::tempdir().unwrap();
    let stderr = rejected(data.path(), &["log.retention.hourz=3"]);
    assert!(stderr.contains("log.retention.hours"), "{stderr}");
    let node = Node::start(data.path(), 1, &[]);
    let stderr = rejected(data.path(), &[]);
    assert!(stderr.contains("in use by another process"), "{stderr}");
    assert!(node.stop().success());
    let stderr = rejected(data.path(), &["node.id=7"]);
    assert!(stderr.contains("belongs to node 1"), "{stderr}");
}

#[test]
fn a_missing_wal_fails_startup_instead_of_being_recreated() {
    let home = tempfile::tempdir().unwrap();
    let (data, away) = (home.path().join("data"), home.path().join("away"));
    assert!(Node::start(&data, 2, &[]).stop().success());
    for (gone, named) in
        [(".millrace/wal-1", "wal-1 is missing"), (".millrace", "wal-0 is missing")]
    {
        std::fs::rename(data.join(gone), &away).unwrap();
        let stderr = rejected(&data, &[]);
        assert!(stderr.contains(named) && stderr.contains("restore"), "{stderr}");
        std::fs::rename(&away, data.join(gone)).unwrap();
    }
    // A stream that the node removed itself is not reported as missing.
    for shards in [1, 1, 2] {
        assert!(Node::start(&data, shards, &[]).stop().success());
    }
}

/// The positions of the entries of one kind in a WAL file (`docs/internals/formats.md`).
fn wal_entries(file: &[u8], kind: EntryKind) -> Vec<usize> {
    const KIND_AT: usize = 68;
    let is_entry =
        |at: &usize| file[*at..].starts_with(b"MRWF") && file[at + KIND_AT] == kind as u8;
    (0..file.len()).step_by(128).filter(is_entry).collect()
}

#[test]
fn a_corrupt_wal_fails_startup_with_file_and_position() {
    const PAYLOAD_AT: usize = 128;
    for (kind, value_bytes) in [(EntryKind::Inline, 1_000), (EntryKind::ExtentRef, 300_000)] {
        let data = tempfile::tempdir().unwrap();
        let node = Node::start(data.path(), 1, &[]);
        create(&node, "damaged", 1, &[]);
        let (mut connection, records) = (node.connect(), batch(value_bytes, None));
        for _ in 0..8 {
            assert_eq!(produce(&mut connection, "damaged", [0], &records), [0]);
        }
        node.kill();
        // If the node was briefly idle after a batch, a staged copy of it would repair the log.
        for staged in ["staged-0", "staged-1"] {
            std::fs::remove_file(data.path().join(".millrace/wal-0").join(staged)).unwrap();
        }
        let file = data.path().join(".millrace/wal-0/00000000000000000001.wal");
        let mut bytes = std::fs::read(&file).expect("the first WAL file");
        // Corruption of the last write would look like a torn write.
        let [.., frame, _] = wal_entries(&bytes, kind)[..] else { panic!("no {kind:?} entries") };
        bytes[frame + PAYLOAD_AT] ^= 0x40;
        std::fs::write(&file, bytes).expect("it is writable");
        let stderr = rejected(data.path(), &["millrace.shards=1"]);
        let place = format!("00000000000000000001.wal is corrupt at {frame}:");
        assert!(stderr.contains(&place), "{kind:?}: {stderr}");
        assert!(stderr.contains("millrace cluster recover"), "{kind:?}: {stderr}");
    }
}

/// Reads the first partition from `offset` to its end, or to an error.
fn read_from(node: &Node, topic: &str, offset: i64) -> Result<Vec<i64>, ClientError> {
    let mut client = node.client();
    let mut reader = client.reader(topic, None, Start::Offset(offset))?;
    let mut offsets = Vec::new();
    while reader.lag()? > 0 {
        offsets.extend(reader.read()?.into_iter().map(|record| record.offset));
    }
    Ok(offsets)
}

#[test]
fn a_corrupt_segment_loses_only_its_own_records_even_when_the_shard_count_changes() {
    const CORRUPT: [&str; 3] = ["flipped", "cut", "gone"];
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &BUSY);
    for topic in CORRUPT.into_iter().chain(["whole"]) {
        create(&node, topic, 1, &[]);
        write(&node, topic, 0, 700, 1_000);
    }
    assert!(node.stop().success());
    let dir = |topic| data.path().join(format!("{topic}-0"));
    let segment = |topic| dir(topic).join("00000000000000000000.log");
    // Corrupt the length of the first batch, and remove the producer snapshot.
    let mut bytes = std::fs::read(segment("flipped")).unwrap();
    bytes[8] ^= 0x40;
    std::fs::write(segment("flipped"), bytes).unwrap();
    std::fs::remove_file(dir("flipped").join("00000000000000000700.snapshot")).unwrap();
    let file = std::fs::File::options().write(true).open(segment("cut")).unwrap();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
    std::fs::remove_dir_all(dir("gone")).unwrap();

    for (shards, written) in [(3, 700), (1, 2_800), (1, 4_900)] {
        let node = Node::start(data.path(), shards, &BUSY);
        for topic in CORRUPT.into_iter().chain(["whole"]) {
            write(&node, topic, written, written + 2_100, 1_000);
        }
        assert_once_each(&read_all(&node, "whole"), written + 2_100);
        for topic in CORRUPT {
            let later = read_from(&node, topic, 700).expect("later records are readable");
            assert_eq!(later, (700..i64::from(written) + 2_100).collect::<Vec<_>>(), "{topic}");
            let lost = if topic == "cut" { 699 } else { 0 };
            let rejected = read_from(&node, topic, lost).expect_err("it is lost");
            let code = rejected.code().expect("a broker error code");
            assert_eq!(code, ErrorCode::CorruptMessage, "{topic}");
        }
        node.kill();
    }
}
