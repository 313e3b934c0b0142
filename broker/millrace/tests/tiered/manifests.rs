//! Restore points: group offsets, deleted topics, lost manifests, and the choice of the source.

use std::fs;

use serde_json::{Value, json};

use super::backup::{RARELY, restored, write_and_back_up};
use super::site::{Site, finalize, succeeds};
use super::tiers::*;
use crate::node::records::{self, create};
use crate::node::{Node, eventually};

pub fn report(node: &Node, words: &[&str]) -> Value {
    let words = [words, &["-o", "json", "-b", &node.address]].concat();
    serde_json::from_slice(&crate::security::site::millrace(&words, "").stdout).unwrap()
}

fn commit(node: &Node, group: &str, offset: i64) {
    succeeds(node, &["group", "seek", group, "--topic", "t", "--to", &offset.to_string()]);
}

fn committed(node: &Node, group: &str) -> i64 {
    node.client().describe_group(group).unwrap().offsets[0].committed.unwrap()
}

/// Backs up ten records of `t`, of which the group `job` has read four. Returns the time too.
fn backed_up(site: &Site) -> (Node, String) {
    let settings = Vec::from_iter(site.settings.iter().map(String::as_str));
    let node = Node::start(&site.path("lost"), 2, &settings);
    if settings.contains(&"millrace.format.auto.finalize=false") {
        finalize(&node, 11);
    }
    create(&node, "t", 1, &RARELY);
    write(&mut node.connect(), 0..10);
    commit(&node, "job", 4);
    let time = report(&node, &["backup", "now"])["time"].as_str().unwrap().to_owned();
    (node, time)
}

#[test]
fn groups_go_back_to_the_last_point_whose_output_was_uploaded() {
    let site = Site::new();
    let (node, first) = backed_up(&site);
    create(&node, "out", 1, &[(config::TIERING_KEY, "true"), RARELY[1]]);
    commit(&node, "job", 6);
    succeeds(&node, &["backup", "now"]);
    records::write(&node, "out", 0, 4, 10);
    commit(&node, "job", 10);
    commit(&node, "young", 10);
    let last = report(&node, &["backup", "now", "--topic", "t"])["time"].clone();

    let list = report(&node, &["backup", "list"]);
    for (time, is_complete) in [(json!(first), true), (last, false)] {
        let pending = if is_complete { json!([]) } else { json!(["out"]) };
        let point = json!({
            "time": time, "requested": true, "complete": is_complete,
            "pending_topics": pending, "lost_topics": [], "unnamed_topics": 0,
        });
        assert!(list["points"].as_array().unwrap().contains(&point), "{point} in {list}");
    }
    assert_eq!(report(&node, &["restore", &site.url(), "--list"]), list);
    let point = report(&node, &["backup", "status"])["restore_point"].clone();
    assert_eq!(report(&node, &["restore", &site.url(), "--verify"])["restore_point"], point);
    node.kill();

    let (new, output) = restored(&site, "new", &[]);
    assert_eq!([committed(&new, "job"), committed(&new, "young")], [6, 0]);
    let line = format!("group job continues at its offsets of {}", point.as_str().unwrap());
    assert!(output.contains(&line), "{output}");
    assert_eq!(committed(&restored(&site, "first", &["--until", &first]).0, "job"), 4);
}

#[test]
fn a_backup_without_manifests_names_the_groups_at_risk_until_the_upgrade() {
    let mut site = Site::new();
    site.settings.push("millrace.format.auto.finalize=false".to_owned());
    let (node, _) = backed_up(&site);
    assert!(!site.directory().join("manifests").exists());
    let (old, output) = restored(&site, "old", &[]);
    assert!(output.contains("group job may skip input"), "{output}");
    assert_eq!(committed(&old, "job"), 4);

    finalize(&node, 12);
    commit(&node, "job", 7);
    succeeds(&node, &["backup", "now"]);
    let (new, output) = restored(&site, "new", &[]);
    assert!(!output.contains("group job"), "{output}");
    assert_eq!(committed(&new, "job"), 7);
}

#[test]
fn lost_manifests_fail_a_verification_until_the_cluster_writes_another() {
    let site = Site::new();
    backed_up(&site).0.kill();
    fs::remove_dir_all(site.directory().join("manifests")).unwrap();
    let (new, _) = restored(&site, "new", &["--allow-data-loss"]);
    assert_eq!(read(&new.address), Vec::from_iter(0..10));
    for flag in ["--verify", "--dry-run"] {
        let (is_ok, output) = millrace(&new, &["restore", &site.url(), flag]);
        assert!(!is_ok && output.contains("the newest manifest"), "{output}");
    }
    let (node, _log) = site.start("lost");
    succeeds(&node, &["backup", "now"]);
    let verified = report(&node, &["restore", &site.url(), "--verify"]);
    assert_eq!([&verified["losses"], &verified["groups"]], [0, 1]);
}

#[test]
fn a_deleted_topic_is_restored_with_its_groups_until_it_is_purged_or_expires() {
    let mut site = Site::new();
    site.settings.retain(|it| !it.starts_with("millrace.backup.deleted.retention.ms"));
    let ((node, before), url) = (backed_up(&site), site.url());
    let parts = logs(&site.path("bucket"));
    node.client().delete_topic("t").unwrap();
    assert!(node.stop().success());
    let (node, _log) = site.start("lost");
    assert_eq!(report(&node, &["backup", "list"])["deleted_topics"][0]["name"], "t");
    assert_eq!(report(&node, &["restore", &url, "--verify"])["topics"], 0);
    succeeds(&node, &["restore", &url, "--topic", "t"]);
    assert_eq!((read(&node.address), committed(&node, "job")), (Vec::from_iter(0..10), 4));

    write_and_back_up(&node, 10..12);
    assert!(succeeds(&node, &["restore", &url, "--topic", "t"]).contains("already imported"));
    for (name, flags) in [("a", &["--topic", "t", "--deleted"][..]), ("b", &["--until", &before])] {
        assert_eq!(read(&restored(&site, name, flags).0.address), Vec::from_iter(0..10));
    }
    succeeds(&node, &["backup", "purge", "t"]);
    assert!(!parts.iter().any(|part| part.exists()));
    assert_eq!(report(&node, &["backup", "purge", "t"])["deleted_topics"], 0);
    let (is_ok, output) = millrace(&node, &["restore", &url, "--topic", "t", "--deleted"]);
    assert!(!is_ok && output.contains("no deleted topic t"), "{output}");
    node.client().delete_topic("t").unwrap();
    assert_eq!(read(&restored(&site, "c", &["--topic", "t"]).0.address), Vec::from_iter(0..12));
    succeeds(&node, &["cluster", "config", "set", "millrace.backup.deleted.retention.ms=1"]);
    eventually("the expiry", || logs(&site.path("bucket")).is_empty().then_some(()));
}

#[test]
fn a_restore_names_its_source_and_asks_if_two_clusters_have_the_topic() {
    let site = Site::new();
    let (other, url) = (backed_up(&site).0, site.url());
    let id = |node: &Node| node.client().cluster_id().unwrap().unwrap();
    let (own, _log) = site.start("own");
    let restore = ["restore", &url, "--topic", "t"];
    assert!(succeeds(&own, &restore).contains(&id(&other)));
    write_and_back_up(&own, 10..12);
    assert!(succeeds(&own, &restore).contains("already imported"), "a repetition is not ambiguous");

    let asks = |flags: &[&str]| {
        let (is_ok, output) = millrace(&own, &[&restore, flags].concat());
        assert!(!is_ok && output.contains(&id(&own)) && output.contains(&id(&other)), "{output}");
    };
    asks(&["--suffix", ".copy"]);
    succeeds(&own, &["cluster", "config", "set", "millrace.backup.deleted.retention.ms=3600000"]);
    own.client().delete_topic("t").unwrap();
    asks(&[]);
    let (is_ok, output) = millrace(&own, &["restore", &url]);
    assert!(!is_ok && output.contains("--cluster"), "{output}");
    succeeds(&own, &[&restore[..], &[&format!("--cluster={}", id(&own))]].concat());
    assert_eq!(read(&own.address), Vec::from_iter(0..12));
    asks(&[]);
}

#[test]
fn a_second_deleted_topic_neither_hides_the_first_nor_shares_its_purge() {
    let mut site = Site::new();
    site.settings.retain(|it| !it.starts_with("millrace.backup.deleted.retention.ms"));
    let node = backed_up(&site).0;
    for _ in 0..2 {
        node.client().delete_topic("t").unwrap();
        create(&node, "t", 1, &RARELY);
        write_and_back_up(&node, 0..1);
    }
    let (is_ok, output) = millrace(&node, &["backup", "purge", "t"]);
    assert!(!is_ok && output.contains("2 deleted topics"), "{output}");
    let (_, output) = restored(&site, "last", &["--topic", "t", "--deleted"]);
    let id = output.split_whitespace().skip_while(|word| *word != "--topic-id").nth(1).unwrap();
    let (first, _) = restored(&site, "first", &["--topic", "t", "--topic-id", id]);
    assert_eq!(read(&first.address), Vec::from_iter(0..10));
    succeeds(&node, &["backup", "purge", "t", "--all"]);
    assert_eq!(report(&node, &["backup", "list"])["deleted_topics"], json!([]));
}

#[test]
fn a_group_is_named_if_the_input_that_it_must_repeat_is_deleted() {
    let site = super::point_in_time::site_with_grace_period();
    let (node, _) = backed_up(&site);
    create(&node, "out", 1, &RARELY);
    records::write(&node, "out", 0, 4, 10);
    let time = report(&node, &["backup", "now"])["time"].as_str().unwrap().to_owned();
    records::write(&node, "out", 0, 4, 10);
    commit(&node, "job", 8);
    succeeds(&node, &["topic", "trim", "t", "--before", "8"]);
    succeeds(&node, &["backup", "now", "--topic", "t"]);
    for (flags, is_named) in [(&["--until", &time][..], false), (&[], true)] {
        let output = succeeds(&node, &[&["restore", &site.url(), "--verify"], flags].concat());
        assert_eq!(output.contains("group job may skip input"), is_named, "{output}");
    }
}
