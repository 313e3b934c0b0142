//! Starts at which the claims do not show whether the node is the original.

use std::fs;

use protocol::ErrorCode;

use super::site::*;
use super::tiers::*;
use crate::node::records::{self, assert_once_each, create, read_all};
use crate::node::requests::delete_records;
use crate::node::{Node, eventually};

fn trim(node: &Node, offset: i64) {
    let trimmed = delete_records(&mut node.connect(), "t", [0], offset, 30_000);
    assert_eq!(trimmed, [(ErrorCode::None, offset)]);
}

#[test]
fn an_unrecognized_backup_keeps_the_newer_segments_whose_offsets_it_has_trimmed() {
    for shared in [0, 10] {
        let site = Site::new();
        let (node, _log) = site.start("original");
        create(&node, "t", 1, &COLD);
        write(&mut node.connect(), 0..shared);
        wait_until_cold(&mut node.connect(), shared);
        let owners = site.directory().join("owners");
        assert!(node.stop().success());
        site.copy("original", "backup");
        site.copy(owners.to_str().unwrap(), "owners");
        let older = logs(&site.path("bucket"));

        let (node, _log) = site.start("original");
        write(&mut node.connect(), shared..30);
        wait_until_cold(&mut node.connect(), 30);
        node.kill();
        // As if the original had crashed before its next renewal.
        fs::remove_dir_all(&owners).unwrap();
        fs::rename(site.path("owners"), &owners).unwrap();
        let mut newer = logs(&site.path("bucket"));
        newer.retain(|part| !older.contains(part));

        // Two starts and a trim precede the backup's first look at the store.
        fs::rename(site.path("bucket"), site.path("away")).unwrap();
        let (node, _log) = site.start("backup");
        records::write(&node, "t", 0, 40, 10);
        trim(&node, shared + 40);
        assert!(node.stop().success());
        fs::rename(site.path("away"), site.path("bucket")).unwrap();

        let (node, _log) = site.start("backup");
        write(&mut node.connect(), shared + 40..60);
        wait_until_cold(&mut node.connect(), 60);
        trim(&node, 60);
        eventually("only the other history's segments are left", || {
            (logs(&site.path("bucket")) == newer).then_some(())
        });
        wait_for_problem(&node, "unknown-objects");
    }
}

#[test]
fn uploads_of_format_version_6_still_expire_after_the_upgrade() {
    let mut site = Site::new();
    site.settings.push("millrace.format.auto.finalize=false".to_owned());
    let (node, _log) = site.start("node");
    finalize(&node, 6);
    create(&node, "t", 1, &COLD);
    write(&mut node.connect(), 0..10);
    wait_until_cold(&mut node.connect(), 10);
    assert!(node.stop().success());

    site.settings.pop();
    let (node, _log) = site.start("node");
    trim(&node, 10);
    eventually("the deletion", || logs(&site.path("bucket")).is_empty().then_some(()));
}

#[test]
fn a_topic_deleted_at_format_version_6_without_the_store_is_kept_and_stops_nothing() {
    let mut site = Site::new();
    site.settings.push("millrace.format.auto.finalize=false".to_owned());
    let (node, _log) = site.start("node");
    finalize(&node, 6);
    create(&node, "deleted", 1, &COLD);
    records::write(&node, "deleted", 0, 5, 10);
    let part = eventually("an upload", || {
        logs(&site.path("bucket")).pop().filter(|it| it.with_file_name("index").exists())
    });
    create(&node, "t", 1, &COLD);
    write(&mut node.connect(), 0..10);
    wait_until_cold(&mut node.connect(), 10);
    assert!(node.stop().success());
    fs::rename(site.path("bucket"), site.path("away")).unwrap();
    let (node, _log) = site.start("node");
    node.client().delete_topic("deleted").unwrap();
    assert!(node.stop().success());
    fs::rename(site.path("away"), site.path("bucket")).unwrap();

    site.settings.pop();
    let (node, _log) = site.start("node");
    write(&mut node.connect(), 10..20);
    wait_until_cold(&mut node.connect(), 20);
    wait_for_problem(&node, "unknown-objects");
    assert!(!millrace(&node, &["cluster", "health", "-o", "json"]).1.contains("store-conflict"));
    assert!(node.stop().success());
    assert!(part.exists());

    // The node could as well have been a backup from before that topic.
    let new = Node::start(&site.path("new"), 1, &PROMPT);
    succeeds(&new, &["restore", &site.url(), "--topic", "deleted", "--unknown-segments"]);
    assert_once_each(&read_all(&new, "deleted"), 5);
}

#[test]
fn a_clone_that_outruns_a_paused_original_deletes_nothing_and_is_stopped() {
    let mut site = Site::new();
    let (original, _log) = site.start("original");
    create(&original, "t", 1, &COLD);
    write(&mut original.connect(), 0..20);
    wait_until_cold(&mut original.connect(), 20);
    let parts = logs(&site.path("bucket"));
    original.pause();
    site.copy("original", "clone");

    site.renew_rarely();
    let (clone, log) = site.start("clone");
    trim(&clone, 20);
    // A collection precedes the upload.
    write(&mut clone.connect(), 20..25);
    wait_until_cold(&mut clone.connect(), 25);
    assert!(parts.iter().all(|part| part.exists()));
    clone.client().delete_topic("t").unwrap();

    original.resume();
    log.wait_for(SUPERSEDED);
    wait_for_problem(&original, "store-conflict");
    assert!(clone.stop().success());
    succeeds(&original, &["store", "confirm", "--force"]);
    write(&mut original.connect(), 20..30);
    wait_until_cold(&mut original.connect(), 30);
    assert_eq!(read(&original.address), Vec::from_iter(0..30));
}

#[test]
fn a_node_that_cannot_announce_itself_deletes_once_the_store_is_confirmed() {
    let site = Site::new();
    let (node, _log) = site.start("node");
    create(&node, "t", 1, &COLD);
    write(&mut node.connect(), 0..10);
    wait_until_cold(&mut node.connect(), 10);
    let owners = site.directory().join("owners");
    assert!(node.stop().success());
    // Nothing can be written below a file.
    fs::remove_dir_all(&owners).unwrap();
    fs::write(&owners, "").unwrap();

    let (node, _log) = site.start("node");
    trim(&node, 10);
    wait_for_problem(&node, "lets it delete");
    assert!(!logs(&site.path("bucket")).is_empty());
    succeeds(&node, &["store", "confirm"]);
    eventually("the deletion", || logs(&site.path("bucket")).is_empty().then_some(()));
}

#[test]
fn remote_segments_survive_crashes_around_a_change_of_the_shard_count() {
    let mut site = Site::new();
    // Only a stop, and a start with another shard count, write checkpoints.
    site.settings.push("millrace.checkpoint.interval.ms=3600000".to_owned());
    let settings = Vec::from_iter(site.settings.iter().map(String::as_str));
    let start = |shards| Node::start(&site.path("node"), shards, &settings);
    let node = start(2);
    create(&node, "t", 4, &[COLD[0], COLD[2]]);
    records::write(&node, "t", 0, 100, 10);
    assert!(node.stop().success());

    let node = start(1);
    succeeds(&node, &["backup", "now"]);
    node.kill();
    // The second shard checkpoints the uploads. The first one keeps its entries without them, which
    // have the same offsets.
    start(2).kill();

    let node = start(2);
    let mut client = node.client();
    let id = client.live_nodes().unwrap()[0].id;
    let partitions = client::RemoteStore::of(&mut client).backups(id).unwrap().partitions;
    let uploaded = partitions.iter().filter(|it| it.topic == "t").map(|it| it.uploaded_end);
    assert_eq!(uploaded.sum::<Option<i64>>(), Some(100));
}
