//! The allocations and WAL bytes of a small record, which must not grow unnoticed.

use std::path::Path;
use std::process::Command;

use crate::node::process::dev;
use crate::node::records::create;
use crate::node::requests::{batch, produce};
use crate::node::segments::fetch_batches;
use crate::node::{Node, eventually};

/// Of a produce that is synced through the commit thread, and of its fetch.
const ALLOCATIONS_MAX: u64 = 36;

#[cfg_attr(not(feature = "glommio"), test)]
#[cfg_attr(feature = "glommio", expect(dead_code, reason = "the limit is the built-in executor's"))]
fn a_produce_and_its_fetch_stay_within_their_allocations() {
    if !cfg!(all(target_arch = "x86_64", target_env = "gnu")) {
        return testkit::skip("allocations are pinned for x86-64 with glibc");
    }
    let dir = tempfile::tempdir().unwrap();
    let (library, counts) = (dir.path().join("count.so"), dir.path().join("counts"));
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../benches/hot_path/count.c");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-fno-builtin", "-o"]).args([&library, &source]);
    assert!(cc.status().unwrap().success());
    std::fs::write(&counts, [0; 4096]).unwrap();
    let mut command = dev(&dir.path().join("data"), 1, &["millrace.allocator.cache.bytes=0"]);
    command.env("LD_PRELOAD", &library).env("HOT_PATH_COUNTS", &counts);
    let node = Node::run(command);
    create(&node, "t", 1, &[]);
    // A shard with such a topic in use writes through its commit thread, however fast the disk is.
    create(&node, "memory", 1, &[("millrace.durability", "memory")]);
    let count = || u64::from_le_bytes(*std::fs::read(&counts).unwrap().first_chunk().unwrap());
    let (mut connection, records) = (node.connect(), batch(256, None));
    assert_eq!(produce(&mut connection, "memory", [0], &records), [0]);
    let rounds = (0..300).map(|offset| {
        let before = count();
        assert_eq!(produce(&mut connection, "t", [0], &records), [0]);
        assert_eq!(fetch_batches(&mut connection, offset).unwrap().len(), records.len());
        count() - before
    });
    // Background work only adds to a round.
    let least = rounds.min().unwrap();
    assert!((1..=ALLOCATIONS_MAX).contains(&least), "{least} allocations");
}

#[test]
fn a_record_of_256_bytes_takes_512_in_a_wal_write_that_it_shares() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let stream = data.path().join(".millrace/wal-0");
    eventually("the stream's identity allows packed frames", || {
        (std::fs::read(stream.join("stream")).ok()?[4] == 2).then_some(())
    });
    create(&node, "t", 1, &[]);
    let records = batch(256, None);
    assert_eq!(produce(&mut node.connect(), "t", [0], &records), [0]);
    let file = std::fs::read(stream.join("00000000000000000001.wal")).unwrap();
    let checked = &records[16..];
    let at = file.windows(checked.len()).position(|bytes| bytes == checked).unwrap();
    let header = file[..at].chunks(128).rfind(|bytes| bytes.starts_with(b"MRWF")).unwrap();
    let payload_bytes = u32::from_le_bytes(*header[64..].first_chunk().unwrap());
    assert_eq!((128 + payload_bytes).next_multiple_of(128), 512);
}
