//! A deletion uploads its topic first, or reports what it could not upload.

use std::fs;

use protocol::ErrorCode;
use protocol::messages::DeleteTopicsRequest;

use super::backup::{RARELY, restored, write_and_back_up};
use super::site::{Site, succeeds};
use super::tiers::*;
use crate::node::records::create;
use crate::node::requests::name;
use crate::node::{Node, eventually};
use crate::share_groups::transactions::Producer;

const RATE_KEY: &str = "remote.log.manager.copy.max.bytes.per.second";

/// A site that keeps the uploads of deleted topics.
fn site() -> Site {
    let mut site = Site::new();
    site.settings.retain(|it| !it.starts_with("millrace.backup.deleted.retention.ms"));
    site
}

/// Deletes `t` without waiting for its uploads.
fn begin_deletion(node: &Node) {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![name("t")]);
    let response = node.connect().call_up_to(&request.with_timeout_ms(0), 5).unwrap();
    assert_eq!(response.responses[0].error_code, 0);
}

#[test]
fn undoing_a_deletion_returns_the_newest_records_and_group_offsets() {
    let tiered = [(config::TIERING_KEY, "true"), (config::BACKUP_KEY, "-1"), RARELY[1]];
    for configs in [&RARELY[..], &tiered] {
        let site = site();
        let (node, _log) = site.start("own");
        create(&node, "t", 1, configs);
        write_and_back_up(&node, 0..10);
        write(&mut node.connect(), 10..15);
        succeeds(&node, &["group", "seek", "g", "--topic", "t", "--to", "13"]);
        let output = succeeds(&node, &["topic", "delete", "t"]);
        assert!(output.starts_with("deleted topic t\n") && !output.contains("warning"), "{output}");
        succeeds(&node, &["restore", &site.url(), "--topic", "t"]);
        assert_eq!(read(&node.address), Vec::from_iter(0..15));
        assert_eq!(node.client().describe_group("g").unwrap().offsets[0].committed, Some(13));
    }
}

#[test]
fn the_deletion_of_a_topic_whose_uploads_are_disabled_reports_the_loss() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &[(config::TIERING_KEY, "true"), ("remote.log.copy.disable", "true")]);
    write(&mut node.connect(), 0..5);
    let output = succeeds(&node, &["topic", "delete", "t"]);
    assert!(output.contains("its local records were not uploaded"), "{output}");
}

#[test]
fn an_open_transaction_holds_back_no_records_and_can_still_end() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..2);
    let (mut open, mut late) = (Producer::new(&node, "open"), Producer::new(&node, "late"));
    assert_eq!((open.send(), late.send()), (2, 4));
    write(&mut node.connect(), 6..9);
    late.end(true);
    let output = succeeds(&node, &["topic", "delete", "t"]);
    assert!(output.contains("open transactions were aborted"), "{output}");
    open.end(false);
    let (new, _) = restored(&site, "new", &["--topic", "t"]);
    assert_eq!(read(&new.address), [0, 1, 4, 5, 6, 7, 8]);
}

#[test]
fn a_deletion_hides_its_topic_at_once_and_ends_after_a_crash() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..2);
    write(&mut node.connect(), 2..5);
    fs::rename(site.path("bucket"), site.path("away")).unwrap();
    begin_deletion(&node);
    assert!(node.client().topics().unwrap().iter().all(|it| it.name != "t"));
    let again = node.client().delete_topic("t").unwrap_err();
    assert_eq!(again.code(), Some(ErrorCode::UnknownTopicOrPartition));
    node.kill();

    fs::rename(site.path("away"), site.path("bucket")).unwrap();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &[]);
    assert_eq!(read(&node.address), [0; 0]);
    eventually("a manifest with the deletion", || {
        millrace(&node, &["restore", &site.url(), "--list"]).1.contains("kept until").then_some(())
    });
    let (new, _) = restored(&site, "new", &["--topic", "t", "--deleted"]);
    assert_eq!(read(&new.address), Vec::from_iter(0..5));
}

#[test]
fn a_restore_waits_for_a_deletion_that_its_client_did_not_wait_for() {
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..2);
    Producer::new(&node, "open").send();
    write(&mut node.connect(), 4..6);
    begin_deletion(&node);
    succeeds(&node, &["restore", &site.url(), "--topic", "t"]);
    assert_eq!(read(&node.address), [0, 1, 4, 5]);
}

#[test]
fn a_deletion_succeeds_without_the_store_and_every_report_names_the_loss() {
    const LOSS: &str = "3 offset(s) were not uploaded";
    let site = site();
    let (node, log) = site.start("own");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..2);
    fs::rename(site.path("bucket"), site.path("away")).unwrap();
    write(&mut node.connect(), 2..5);
    let output = succeeds(&node, &["topic", "delete", "t"]);
    assert!(output.contains(LOSS), "{output}");
    log.wait_for(LOSS);
    assert!(node.stop().success());

    fs::rename(site.path("away"), site.path("bucket")).unwrap();
    let (node, _log) = site.start("own");
    for words in [&["backup", "list"][..], &["restore", &site.url(), "--list"]] {
        eventually("the loss is listed", || millrace(&node, words).1.contains(LOSS).then_some(()));
    }
    let output = succeeds(&node, &["restore", &site.url(), "--topic", "t"]);
    assert!(output.contains(LOSS), "{output}");
    assert_eq!(read(&node.address), [0, 1]);
}

/// A node whose deletion of `t` needs far longer for its uploads than a stall may last.
fn throttled(site: &Site) -> Node {
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &[RARELY[0], RARELY[1], COLD[1]]);
    write_and_back_up(&node, 0..1);
    succeeds(&node, &["cluster", "config", "set", &format!("{RATE_KEY}=1")]);
    write(&mut node.connect(), 1..30);
    node
}

#[test]
fn a_throttled_upload_outlasts_the_request_and_loses_nothing() {
    let site = site();
    let node = throttled(&site);
    let deleted = node.client().delete_topic_with_report("t").unwrap();
    assert!(deleted.is_uploading, "{deleted:?}");
    succeeds(&node, &["cluster", "config", "delete", RATE_KEY]);
    succeeds(&node, &["restore", &site.url(), "--topic", "t"]);
    assert_eq!(read(&node.address), Vec::from_iter(0..30));
}

#[test]
fn a_purge_ends_the_uploads_of_a_deletion_and_frees_the_name() {
    let site = site();
    let node = throttled(&site);
    begin_deletion(&node);
    succeeds(&node, &["backup", "purge", "t"]);
    create(&node, "t", 1, &[]);
    assert_eq!(read(&node.address), [0; 0]);
}

#[test]
fn a_topic_that_was_never_uploaded_is_listed_with_its_loss() {
    const LOSS: &str = "the newest records of 1 partition(s) may not be uploaded";
    let site = site();
    let (node, _log) = site.start("own");
    create(&node, "other", 1, &RARELY);
    succeeds(&node, &["backup", "now"]);
    fs::rename(site.path("bucket"), site.path("away")).unwrap();
    create(&node, "t", 1, &RARELY);
    write(&mut node.connect(), 0..2);
    let output = succeeds(&node, &["topic", "delete", "t"]);
    assert!(output.contains(LOSS), "{output}");
    fs::rename(site.path("away"), site.path("bucket")).unwrap();
    let words = ["backup", "list"];
    eventually("the loss is listed", || millrace(&node, &words).1.contains(LOSS).then_some(()));
    let output = succeeds(&node, &["restore", &site.url(), "--topic", "t"]);
    assert!(output.contains(LOSS), "{output}");
}
