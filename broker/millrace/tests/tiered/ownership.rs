//! A node or a store that has gone back in time, and who writes the catalog.

use std::fs;
use std::path::Path;

use protocol::ErrorCode;

use super::site::*;
use super::tiers::*;
use crate::formation::in_role;
use crate::node::place::{self, places, voters};
use crate::node::records::{self, assert_once_each, create, read_all};
use crate::node::requests::{alter_topic, delete_records};
use crate::node::segments::{flip_bit, segment_files};
use crate::node::{Node, eventually};

#[test]
fn a_backup_changes_nothing_in_the_store_and_can_adopt_the_newer_records() {
    let site = Site::new();
    assert!(site.outgrow_a_backup(None).stop().success());
    let before = objects(&site.path("bucket"));

    let (node, log) = site.start("backup");
    log.wait_for(SUPERSEDED);
    wait_for_problem(&node, "store-conflict");
    let (_, health) = millrace(&node, &["cluster", "health"]);
    assert!(health.contains("next step: stop this cluster if it is a clone"), "{health}");
    assert_eq!(read(&node.address), Vec::from_iter(0..10));
    let (is_ok, output) = millrace(&node, &["store", "confirm"]);
    assert!(!is_ok && output.contains("--force"), "{output}");
    succeeds(&node, &["restore", &site.url(), "--topic", "newer", "--suffix", ".copy"]);
    assert_once_each(&read_all(&node, "newer.copy"), 5);
    node.client().delete_topic("t").unwrap();
    succeeds(&node, &["restore", &site.url()]);
    assert!(node.stop().success());
    assert!(objects(&site.path("bucket")) == before, "the store was changed");

    let (node, _log) = site.start("backup");
    let old = logs(&site.path("bucket"));
    succeeds(&node, &["store", "confirm", "--force"]);
    wait_until_cold(&mut node.connect(), 30);
    eventually("both topics of the other history are reported", || {
        succeeds(&node, &["store", "clean", "--dry-run"]).contains("would delete 2 ").then_some(())
    });
    wait_for_problem(&node, "unknown-objects");
    assert!(old.iter().all(|part| part.exists()), "even the topic that it deleted is kept");
    assert!(succeeds(&node, &["store", "clean"]).contains("deleted 2 "));
    assert!(!old.iter().any(|part| part.exists()));
    assert_eq!(read(&node.address), Vec::from_iter(0..30));
    assert_once_each(&read_all(&node, "newer"), 5);

    let (_original, log) = site.start("original");
    log.wait_for(SUPERSEDED);
}

#[test]
fn a_clone_beside_the_original_deletes_nothing() {
    let site = Site::new();
    let original = site.outgrow_a_backup(None);
    let (clone, log) = site.start("backup");
    clone.client().delete_topic("t").unwrap();
    log.wait_for(SUPERSEDED);
    write(&mut original.connect(), 30..40);
    wait_until_cold(&mut original.connect(), 40);
    assert!(clone.stop().success());
    assert_eq!(read(&original.address), Vec::from_iter(0..40));
}

#[test]
fn segments_of_another_history_outlive_the_records_that_reuse_their_offsets() {
    let site = Site::new();
    assert!(site.outgrow_a_backup(None).stop().success());
    let newer = site.parts_after_the_backup();
    let first = logs(&topic_dir(&newer[0])).remove(0);

    let (node, _log) = site.start("backup");
    records::write(&node, "t", 0, 40, 10);
    succeeds(&node, &["store", "confirm", "--force"]);
    wait_until_cold(&mut node.connect(), 50);
    let trimmed = delete_records(&mut node.connect(), "t", [0], 50, 30_000);
    assert_eq!(trimmed, [(ErrorCode::None, 50)]);
    eventually("only the other history's segments are left", || {
        (logs(&topic_dir(&first)) == newer).then_some(())
    });
    succeeds(&node, &["store", "clean"]);
    assert!(!newer.iter().any(|part| part.exists()));
}

#[test]
fn a_takeover_keeps_the_segments_whose_offsets_were_trimmed_during_the_conflict() {
    let site = Site::new();
    assert!(site.outgrow_a_backup(None).stop().success());
    let newer = site.parts_after_the_backup();

    let (node, _log) = site.start("backup");
    records::write(&node, "t", 0, 40, 10);
    let trimmed = delete_records(&mut node.connect(), "t", [0], 50, 30_000);
    assert_eq!(trimmed, [(ErrorCode::None, 50)]);
    succeeds(&node, &["store", "confirm", "--force"]);
    // A collection precedes the upload.
    write(&mut node.connect(), 50..55);
    wait_until_cold(&mut node.connect(), 55);
    assert!(newer.iter().all(|part| part.exists()));
    succeeds(&node, &["store", "clean"]);
    assert!(!newer.iter().any(|part| part.exists()));
}

#[test]
fn a_restore_after_a_takeover_gives_the_records_of_one_history() {
    let site = Site::new();
    assert!(site.outgrow_a_backup(None).stop().success());
    let (node, _log) = site.start("backup");
    assert_eq!(read(&node.address), Vec::from_iter(0..10));
    succeeds(&node, &["store", "confirm", "--force"]);
    write(&mut node.connect(), 10..15);
    wait_until_cold(&mut node.connect(), 15);
    assert!(node.stop().success());

    let (url, flag) = (site.url(), "--unknown-segments");
    let new = Node::start(&site.path("new"), 1, &PROMPT);
    assert!(succeeds(&new, &["restore", &url, "--topic", "t"]).contains(flag));
    assert_eq!(read(&new.address), Vec::from_iter(0..15));
    let other = Node::start(&site.path("other"), 1, &PROMPT);
    succeeds(&other, &["restore", &url, "--topic", "t", flag]);
    assert_eq!(read(&other.address), Vec::from_iter(10..30));
}

#[test]
fn a_shutdown_supersedes_the_backups_of_the_running_node() {
    let mut site = Site::new();
    site.renew_rarely();
    let (node, _log) = site.start("node");
    create(&node, "t", 1, &COLD);
    let directory = site.directory();
    let newest_claim = || {
        let entries = fs::read_dir(directory.join("owners")).unwrap().flatten();
        entries.map(|it| it.file_name()).max()
    };
    let before = newest_claim();
    assert!(node.stop().success());
    assert!(newest_claim() > before);
}

#[test]
fn a_backup_is_recognized_in_a_store_of_format_version_6() {
    let mut site = Site::new();
    site.settings.push("millrace.format.auto.finalize=false".to_owned());
    assert!(site.outgrow_a_backup(Some(6)).stop().success());
    let before = objects(&site.path("bucket"));
    assert!(!before.keys().any(|key| key.to_str().unwrap().contains("/owners/")));

    site.settings.pop();
    let (backup, log) = site.start("backup");
    log.wait_for(SUPERSEDED);
    assert!(backup.stop().success());
    assert!(objects(&site.path("bucket")) == before, "the store was changed");

    let (upgraded, _log) = site.start("original");
    write(&mut upgraded.connect(), 30..40);
    wait_until_cold(&mut upgraded.connect(), 40);
    assert_eq!(read(&upgraded.address), Vec::from_iter(0..40));
}

#[test]
fn local_records_outlive_an_emptied_store_and_are_uploaded_again_once_it_is_confirmed() {
    let site = Site::new();
    let (node, log) = site.start("node");
    create(&node, "t", 1, &WARM);
    let connection = &mut node.connect();
    write(connection, 0..30);
    eventually("uploads", || (offset(connection, LATEST_TIERED)? >= 20).then_some(()));
    eventually("an empty store", || {
        let _ = fs::remove_dir_all(site.path("bucket"));
        log.so_far().contains("unmounted, emptied or not this cluster's").then_some(())
    });
    alter_topic(&node, "t", "local.retention.bytes", Some("0"));
    write(connection, 30..40);
    assert!(node.stop().success());
    let (node, log) = site.start("node");
    let connection = &mut node.connect();
    log.wait_for("run `millrace store confirm`");
    wait_for_problem(&node, "store-failing");
    assert_eq!(offset(connection, EARLIEST_LOCAL), Some(0));

    succeeds(&node, &["store", "confirm"]);
    wait_until_cold(connection, 40);
    assert_eq!(read(&node.address), Vec::from_iter(0..40));
    assert!(node.stop().success());
    let new = Node::start(&site.path("new"), 1, &PROMPT);
    succeeds(&new, &["restore", &site.url()]);
    assert_eq!(read(&new.address), Vec::from_iter(0..40));
}

#[test]
fn a_confirmation_fails_while_one_node_sees_another_store() {
    let site = Site::new();
    let all = places(site.dir.path(), &[1, 2, 3]);
    let store = site.settings.join("\n");
    let settings = format!("{}\nremote.log.storage.system.enable=true\n{store}\n", voters(&all));
    let mut nodes = place::start_all(&all, &settings);
    let create = ["topic", "create", "t", "-c", "remote.storage.enable=true"];
    eventually("the format version", || millrace(&nodes[0], &create).0.then_some(()));
    site.directory();
    nodes.remove(2).kill();
    let unmounted = format!("file://{}", site.path("unmounted").display());
    nodes.push(all[2].start(&settings.replace(&site.url(), &unmounted)));
    wait_for_problem(&nodes[0], "store-failing");

    let output = eventually("the node accepts the confirmation", || {
        let (is_ok, output) = millrace(&nodes[2], &["store", "confirm"]);
        assert!(!is_ok, "{output}");
        output.contains("a problem stays").then_some(output)
    });
    assert!(output.contains("of node 3 ("), "{output}");
    let written = fs::read_dir(site.path("unmounted")).map_or(0, Iterator::count);
    assert_eq!(written, 0, "nothing is written to the mount point");
}

#[test]
fn a_missing_truncated_or_corrupt_object_is_uploaded_again_before_its_local_copy_goes() {
    let damages: [fn(&Path); 4] = [
        |part| fs::remove_file(part).unwrap(),
        |part| fs::remove_file(part.with_file_name("index")).unwrap(),
        |part| fs::write(part, &fs::read(part).unwrap()[..100]).unwrap(),
        |part| fs::write(part, [&[1], &fs::read(part).unwrap()[1..]].concat()).unwrap(),
    ];
    let site = Site::new();
    let (node, _log) = site.start("node");
    create(&node, "t", 1, &WARM);
    let connection = &mut node.connect();
    for (damage, first) in damages.into_iter().zip((0..).step_by(20)) {
        let cold = logs(&site.path("bucket")).len();
        write(connection, first..first + 20);
        eventually("uploads", || (offset(connection, LATEST_TIERED)? >= first + 10).then_some(()));
        let part = logs(&site.path("bucket")).remove(cold);
        damage(&part);
        alter_topic(&node, "t", "local.retention.bytes", Some("0"));
        wait_until_cold(connection, first + 20);
        eventually("the damaged upload is collected", || (!part.exists()).then_some(()));
        alter_topic(&node, "t", "local.retention.bytes", None);
    }
    assert_eq!(read(&node.address), Vec::from_iter(0..80));
}

#[test]
fn the_uploads_after_a_lost_one_stay_until_they_are_replaced() {
    let mut site = Site::new();
    let (node, _log) = site.start("node");
    create(&node, "t", 1, &WARM);
    write(&mut node.connect(), 0..25);
    // This closes the last segment, so that it is uploaded too.
    alter_topic(&node, "t", "segment.ms", Some("1"));
    eventually("uploads", || (offset(&mut node.connect(), LATEST_TIERED)? >= 24).then_some(()));
    assert!(node.stop().success());
    let parts = logs(&site.path("bucket"));
    fs::remove_file(&parts[0]).unwrap();

    // Only one more part gets through.
    site.settings.push("remote.log.manager.copy.max.bytes.per.second=1".to_owned());
    let (node, log) = site.start("node");
    alter_topic(&node, "t", "local.retention.bytes", Some("0"));
    log.wait_for("uploading them again");
    eventually("the first new upload", || {
        logs(&site.path("bucket")).iter().any(|part| !parts.contains(part)).then_some(())
    });
    assert!(parts[1..3].iter().all(|part| part.exists()));
}

#[test]
fn every_block_in_a_directory_store_is_read_back_before_its_local_copy_goes() {
    let site = Site::new();
    let (node, _log) = site.start("node");
    create(&node, "t", 1, &[WARM[0], WARM[2], ("internal.segment.bytes", "5000000")]);
    records::write(&node, "t", 0, 600, 10_000);
    let connection = &mut node.connect();
    eventually("an upload", || (offset(connection, LATEST_TIERED)? > 0).then_some(()));
    flip_bit(&logs(&site.path("bucket"))[0], 0);
    alter_topic(&node, "t", "local.retention.bytes", Some("0"));
    wait_until_cold(connection, 600);
    assert_once_each(&read_all(&node, "t"), 600);
}

#[test]
fn an_upload_without_its_index_is_served_if_it_has_the_last_valid_copy_of_a_batch() {
    let site = Site::new();
    let (node, _log) = site.start("node");
    create(&node, "t", 1, &WARM);
    let connection = &mut node.connect();
    write(connection, 0..20);
    eventually("uploads", || (offset(connection, LATEST_TIERED)? >= 10).then_some(()));
    assert!(node.stop().success());
    let part = logs(&site.path("bucket")).remove(0);
    fs::remove_file(part.with_file_name("index")).unwrap();
    flip_bit(&segment_files(&site.path("node/t-0"))[0], 1);

    let (node, _log) = site.start("node");
    alter_topic(&node, "t", "local.retention.bytes", Some("0"));
    wait_until_cold(&mut node.connect(), 20);
    assert!(part.exists());
    assert_eq!(read(&node.address), Vec::from_iter(0..20));
}

#[test]
fn a_broker_stands_in_for_a_dedicated_controller_and_one_without_a_store_is_reported() {
    let site = Site::new();
    let all = places(site.dir.path(), &[1, 2, 3]);
    let quorum = voters(&all[..1]);
    let _controller = Node::spawn(in_role(&all[0], &quorum, "controller"));
    let mut command = in_role(&all[1], &quorum, "broker");
    command.args(["--set", "remote.log.storage.system.enable=true"]);
    site.settings.iter().for_each(|setting| _ = command.args(["--set", setting]));
    let broker = Node::run(command);
    eventually("the format version", || {
        let words = ["topic", "create", "deleted", "-c", "remote.storage.enable=true"];
        millrace(&broker, &[&words[..], &["-c", "local.retention.bytes=0"]].concat())
            .0
            .then_some(())
    });
    records::write(&broker, "deleted", 0, 5, 10);
    let part = eventually("an upload", || logs(&site.path("bucket")).pop());
    broker.client().delete_topic("deleted").unwrap();
    eventually("the deletion reaches the store", || (!part.exists()).then_some(()));
    create(&broker, "t", 1, &COLD);
    write(&mut broker.connect(), 0..10);
    wait_until_cold(&mut broker.connect(), 10);

    let (_storeless, log) = Node::run_listening(in_role(&all[2], &quorum, "broker"));
    log.wait_for("this broker has no object store");
    wait_for_problem(&broker, "store-not-configured");
    assert!(broker.stop().success());
    let new = Node::start(&site.path("new"), 1, &PROMPT);
    succeeds(&new, &["restore", &site.url(), "--topic", "t"]);
    assert_eq!(read(&new.address), Vec::from_iter(0..10));
}
