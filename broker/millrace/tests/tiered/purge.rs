//! A purge erases deleted records that share an upload with present ones, or names what remains.

use std::fs;
use std::path::Path;

use record::{Attributes, BatchBuilder, Codec, layout};

use super::backup::{RARELY, generations, restored, write_and_back_up};
use super::site::{Site, objects, succeeds};
use super::tiers::*;
use crate::node::records::{self, create};
use crate::node::requests::{alter_topic, produce};
use crate::node::segments::{fetch_keys, flip_bit, segment_files, write_large, write_record};
use crate::node::{Node, eventually};

const SECRET: &str = "passport-number";

/// A site with the default grace period.
fn site() -> Site {
    let mut site = Site::new();
    site.settings.retain(|it| !it.starts_with("millrace.backup.deleted.retention.ms"));
    site.settings.push("log.cleaner.backoff.ms=20".to_owned());
    site
}

/// Stops the node first, so that no object is deleted during the search.
fn has_secret(site: &Site, node: Node) -> bool {
    assert!(node.stop().success());
    let has_it = |bytes: &Vec<u8>| bytes.windows(SECRET.len()).any(|it| it == SECRET.as_bytes());
    objects(&site.path("bucket")).values().any(has_it)
}

/// Writes offsets 0 to 9, and deletes the secrets. They are 0 to 2, in a batch that ends with 4.
fn write_and_trim(node: &Node, is_uploaded_first: bool) {
    let mut batch = BatchBuilder::new();
    for value in [SECRET, SECRET, SECRET, "3", "4"] {
        batch.push(1_000, None, Some(value.as_bytes()), &[]).unwrap();
    }
    assert_eq!(produce(&mut node.connect(), "t", [0], batch.finish().unwrap()), [0]);
    write(&mut node.connect(), 5..10);
    if is_uploaded_first {
        succeeds(node, &["backup", "now"]);
    }
    succeeds(node, &["topic", "trim", "t", "--before", "3"]);
}

fn purge_fails_with(node: &Node, phrase: &str) -> String {
    let (is_ok, output) = millrace(node, &["backup", "purge", "t"]);
    assert!(!is_ok && output.contains(phrase), "{output}");
    output
}

#[test]
fn a_purge_erases_the_front_of_a_batch_and_keeps_the_other_records() {
    let cold = [RARELY[0], COLD[0], COLD[1], COLD[2], COLD[3]];
    for (configs, is_uploaded_first) in [(&RARELY[..], true), (&RARELY, false), (&cold, true)] {
        let site = site();
        let (node, _log) = site.start("own");
        create(&node, "t", 1, configs);
        write_and_trim(&node, is_uploaded_first);
        if configs == cold {
            wait_until_cold(&mut node.connect(), 10);
        }

        let output = succeeds(&node, &["backup", "purge", "t"]);
        assert!(!output.contains("except"), "{output}");
        succeeds(&node, &["backup", "now"]);
        assert!(!has_secret(&site, node));

        // A new leader continues the same uploads.
        let before = generations(&site);
        let (node, _log) = site.start("own");
        write(&mut node.connect(), 10..12);
        succeeds(&node, &["backup", "now"]);
        succeeds(&node, &["backup", "purge", "t"]);
        assert_eq!(generations(&site), before);
        assert_eq!(read(&node.address), Vec::from_iter(3..12));
        assert_eq!(read(&restored(&site, "new", &[]).0.address), Vec::from_iter(3..12));
    }
}

#[test]
fn a_purge_replaces_the_copy_of_a_compacted_partition_unless_its_backup_is_off() {
    let site = site();
    let (node, _log) = site.start("own");
    let compacted = [
        RARELY[0],
        ("cleanup.policy", "compact"),
        ("internal.segment.bytes", "250000"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    create(&node, "t", 1, &compacted);
    write_record(&node.address, 0, 0, Some(SECRET.into()));
    succeeds(&node, &["backup", "now"]);
    write_record(&node.address, 0, 0, None);
    eventually("the compaction", || {
        write_large(&node.address, 1..3);
        let mut client = node.client();
        let records = client.reader("t", None, client::Start::Beginning).unwrap().read().unwrap();
        (records[0].offset > 0).then_some(())
    });

    alter_topic(&node, "t", config::BACKUP_KEY, Some("-1"));
    purge_fails_with(&node, "its backup is off");
    alter_topic(&node, "t", config::BACKUP_KEY, Some("3600000"));
    succeeds(&node, &["backup", "purge", "t"]);

    let keys = fetch_keys(&mut node.connect(), 0);
    assert!(!has_secret(&site, node));
    assert_eq!(fetch_keys(&mut restored(&site, "new", &[]).0.connect(), 0), keys);
}

#[test]
fn a_purge_keeps_a_backup_that_has_records_which_no_replica_can_read() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &[RARELY[0], ("cleanup.policy", "compact")]);
    for key in 0..3 {
        write_record(&node.address, 0, key, Some(b"v".to_vec()));
    }
    succeeds(&node, &["backup", "now"]);
    assert!(node.stop().success());
    let before = generations(&site);
    let segment = segment_files(&site.path("own").join("t-0")).remove(0);
    assert_eq!(flip_bit(&segment, 1), 1);

    let (node, _log) = site.start("own");
    purge_fails_with(&node, "t-0: its backup stays, because it has the offsets 1 to 1");
    write_record(&node.address, 0, 3, Some(b"v".to_vec()));
    succeeds(&node, &["backup", "now"]);
    assert_eq!(read(&restored(&site, "new", &[]).0.address), [0, 1, 2, 3]);
    assert!(node.stop().success());
    assert_eq!(generations(&site), before);

    // The second flip repairs the segment.
    flip_bit(&segment, 1);
    let (node, _log) = site.start("own");
    succeeds(&node, &["backup", "purge", "t"]);
    assert!(generations(&site).is_disjoint(&before));
}

/// Flips a bit in the upload that has the secrets.
fn corrupt_front(site: &Site) {
    assert_eq!(flip_bit(&logs(&site.path("bucket"))[0], 0), 0);
}

#[test]
fn a_purge_uploads_a_partition_again_whose_backup_is_corrupt() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &RARELY);
    write_and_trim(&node, true);
    corrupt_front(&site);

    succeeds(&node, &["backup", "purge", "t"]);
    succeeds(&node, &["backup", "now"]);
    assert!(!has_secret(&site, node));
    assert_eq!(read(&restored(&site, "new", &[]).0.address), Vec::from_iter(3..10));
}

#[test]
fn a_purge_names_the_trim_that_gives_up_a_corrupt_remote_segment() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &[RARELY[0], COLD[0], COLD[1], COLD[2], COLD[3]]);
    write_and_trim(&node, true);
    wait_until_cold(&mut node.connect(), 10);
    corrupt_front(&site);

    purge_after_advised_trim(&node, "corrupt or incomplete");
    assert!(!has_secret(&site, node));
}

/// The first purge must fail with `phrase`, and the second succeed.
fn purge_after_advised_trim(node: &Node, phrase: &str) {
    let output = purge_fails_with(node, phrase);
    let advice = output.split('`').find(|it| it.starts_with("millrace topic trim")).unwrap();
    succeeds(node, &Vec::from_iter(advice.split(' ').skip(1)));
    succeeds(node, &["backup", "purge", "t"]);
}

#[test]
fn a_purge_names_a_remote_segment_that_is_corrupt_after_its_first_part() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &[RARELY[0], RARELY[1], COLD[0]]);
    write_and_back_up(&node, 0..1);
    // More than the largest part.
    write_large(&node.address, 1..101);
    succeeds(&node, &["backup", "now"]);
    succeeds(&node, &["topic", "trim", "t", "--before", "2"]);

    let last_part = logs(&site.path("bucket")).pop().unwrap();
    assert!(flip_bit(&last_part, 0) > 2);
    purge_after_advised_trim(&node, "corrupt or incomplete");
}

/// A snappy batch of up to 64 records, with the secret in the first. Each value refers to the one before,
/// which is further back than the broker's compressor reaches.
fn densely_compressed_batch(count: usize) -> Vec<u8> {
    const LITERAL: u8 = 60 << 2;
    const COPY_OF_64_BYTES: u8 = (63 << 2) | 3;
    let noise = |nth: u32| record::crc32c(&nth.to_le_bytes()).to_le_bytes();
    let value = Vec::from_iter((0..17_500).flat_map(noise));
    let other_key = "-".repeat(SECRET.len());
    let mut builder = BatchBuilder::new();
    for nth in 0..count {
        let key = if nth == 0 { SECRET } else { other_key.as_str() };
        builder.push(1_000, Some(key.as_bytes()), Some(value.as_slice()), &[]).unwrap();
    }
    let (header, plain) = builder.finish().unwrap().split_at(layout::RECORDS);

    // A block begins with its plain length as a varint.
    let mut batch = header.to_vec();
    let mut rest = plain.len();
    while rest >= 0x80 {
        batch.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    batch.push(rest as u8);

    let distance = plain.len() / count;
    for (position, chunk) in (0usize..).step_by(64).zip(plain.chunks(64)) {
        if position >= distance && plain[position - distance..][..64] == *chunk {
            batch.push(COPY_OF_64_BYTES);
            batch.extend((distance as u32).to_le_bytes());
        } else {
            batch.extend([LITERAL, chunk.len() as u8 - 1]);
            batch.extend_from_slice(chunk);
        }
    }

    let length = (batch.len() - layout::LOG_OVERHEAD) as i32;
    batch[layout::BATCH_LENGTH..][..4].copy_from_slice(&length.to_be_bytes());
    let attributes = Attributes(0).with_codec(Codec::Snappy);
    batch[layout::ATTRIBUTES..][..2].copy_from_slice(&attributes.0.to_be_bytes());
    let checksum = record::crc32c(&batch[layout::ATTRIBUTES..]);
    batch[layout::CRC..][..4].copy_from_slice(&checksum.to_be_bytes());
    batch
}

#[test]
fn a_purge_names_the_trim_that_gives_up_only_a_batch_which_cannot_be_rewritten() {
    let tiered = [RARELY[0], RARELY[1], COLD[0]];
    for configs in [&RARELY[..], &tiered[..]] {
        let site = site();
        let (node, _log) = site.start("own");
        create(&node, "t", 1, configs);
        write_and_back_up(&node, 0..1);
        assert_eq!(produce(&mut node.connect(), "t", [0], &densely_compressed_batch(32)), [0]);
        write_and_back_up(&node, 33..36);
        succeeds(&node, &["topic", "trim", "t", "--before", "2"]);

        let before = generations(&site);
        purge_after_advised_trim(&node, "a rewrite would enlarge a batch");
        assert_eq!(generations(&site), before);
        assert_eq!(read(&node.address), [33, 34, 35]);
        assert!(!has_secret(&site, node));
    }
}

#[test]
fn a_backup_stays_usable_if_the_copy_of_its_first_upload_is_larger_than_the_original() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &RARELY);
    assert_eq!(produce(&mut node.connect(), "t", [0], &densely_compressed_batch(8)), [0]);
    write_and_back_up(&node, 8..10);
    succeeds(&node, &["topic", "trim", "t", "--before", "1"]);

    let before = generations(&site);
    succeeds(&node, &["backup", "purge", "t"]);
    write_and_back_up(&node, 10..12);
    assert!(!has_secret(&site, node));
    assert_eq!(generations(&site), before);
}

fn mark_as_unknown(upload: &Path) {
    let marker = upload.with_extension("kept");
    fs::create_dir(&marker).unwrap();
    fs::write(marker.join("exists"), "").unwrap();
}

#[test]
fn an_unknown_upload_does_not_fail_the_purge_of_a_topic_without_deleted_records() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..5);
    mark_as_unknown(&generations(&site).pop_first().unwrap());
    succeeds(&node, &["backup", "purge", "t"]);
}

#[test]
fn a_purge_advises_no_cleaning_while_the_partition_lacks_offsets() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &COLD);
    write(&mut node.connect(), 0..30);
    wait_until_cold(&mut node.connect(), 30);
    succeeds(&node, &["topic", "trim", "t", "--before", "1"]);

    // The last segment lies under another name, as if another history had uploaded it.
    let last = logs(&site.path("bucket")).pop().unwrap().parent().unwrap().to_owned();
    let unknown = last.with_file_name(format!("{:020}-{:020}-0-{:016x}", 0, 99, 1));
    fs::rename(&last, &unknown).unwrap();

    let output = purge_fails_with(&node, "may have the last copy of offsets");
    assert!(!output.contains("store clean"), "{output}");
}

#[test]
fn a_purge_names_unknown_uploads_until_they_are_cleaned() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &RARELY);
    write_and_trim(&node, true);
    create(&node, "other", 1, &RARELY);
    records::write(&node, "other", 0, 5, 10);
    succeeds(&node, &["backup", "now"]);
    let unknown = generations(&site);
    for upload in &unknown {
        mark_as_unknown(upload);
    }

    purge_fails_with(&node, "`millrace store clean --topic t --dry-run`");
    // This has the leader of the other topic list its directory too.
    succeeds(&node, &["backup", "purge", "other"]);
    eventually("both unknown uploads", || {
        succeeds(&node, &["store", "clean", "--dry-run"]).contains("would delete 2").then_some(())
    });
    let output = succeeds(&node, &["store", "clean", "--topic", "t", "--dry-run"]);
    assert!(output.contains("would delete 1"), "{output}");
    let (is_ok, output) = millrace(&node, &["store", "clean", "--topic", "absent", "--yes"]);
    assert!(!is_ok && output.contains("no topic has the name absent"), "{output}");

    succeeds(&node, &["store", "clean", "--topic", "t", "--yes"]);
    assert_eq!(unknown.iter().filter(|it| it.exists()).count(), 1);
    succeeds(&node, &["backup", "purge", "t"]);
    assert!(!has_secret(&site, node));
}

#[test]
fn a_purge_of_a_deleted_topic_names_its_stray_and_can_be_repeated() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &RARELY);
    write_and_trim(&node, true);
    node.client().delete_topic("t").unwrap();
    let stray = site.path("own").join(format!("t-0.{:032x}-stray", 1));
    fs::create_dir(&stray).unwrap();

    let stray = stray.to_str().unwrap();
    purge_fails_with(&node, &format!("millrace drive delete-stray 1 {stray}"));
    assert!(logs(&site.path("bucket")).is_empty());
    succeeds(&node, &["drive", "delete-stray", "1", stray, "--yes"]);
    succeeds(&node, &["backup", "purge", "t"]);
}
