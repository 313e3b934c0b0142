//! A restored topic and cluster have the same effective configs, or the report names the difference.

use client::{ConfigResource, Configs};
use serde_json::Value;

use super::backup::{RARELY, restored, write_and_back_up};
use super::running_clients::{advice, follow};
use super::site::{Site, succeeds};
use super::tiers::*;
use crate::node::Node;
use crate::node::records::create;

/// The value of a config of `t`, and where it is set.
fn config(node: &Node, key: &str) -> (String, &'static str) {
    let all = Configs::of(&mut node.client()).describe(&ConfigResource::Topic("t".into())).unwrap();
    let entry = all.into_iter().find(|it| it.name == key).unwrap();
    (entry.value.unwrap(), entry.source)
}

/// Starts a node of the site with these dynamic configs, and backs up three records of `t`.
fn backed_up(site: &Site, dynamic: &[&str]) -> Node {
    let (node, _log) = site.start("lost");
    succeeds(&node, &[&["cluster", "config", "set", "log.retention.ms=-1"], dynamic].concat());
    create(&node, "t", 1, &RARELY[..1]);
    write_and_back_up(&node, 0..3);
    node
}

fn back_up_now(node: &Node) -> String {
    let report: Value =
        serde_json::from_str(&succeeds(node, &["backup", "now", "-o", "json"])).unwrap();
    report["time"].as_str().unwrap().to_owned()
}

#[test]
fn a_whole_restore_keeps_inherited_values_inherited_and_has_no_warning() {
    let mut site = Site::new();
    site.settings.push("min.insync.replicas=2".to_owned());
    backed_up(&site, &["min.insync.replicas=3"]).kill();
    let verified = succeeds(&site.start("verifier").0, &["restore", &site.url(), "--verify"]);
    let (new, _log) = site.start("new");
    let output = succeeds(&new, &["restore", &site.url()]) + &verified;
    assert!(
        output.contains("the backup has the state of") && !output.contains("warning"),
        "{output}"
    );
    assert_eq!(config(&new, "min.insync.replicas"), ("3".to_owned(), "cluster"));
    assert_eq!(config(&new, "retention.ms"), ("-1".to_owned(), "cluster"));
    assert_eq!(read(&new.address), [0, 1, 2]);
}

#[test]
fn the_values_of_a_lost_file_become_overrides_or_are_named() {
    let mut site = Site::new();
    site.settings.extend(["compression.type=zstd", "num.partitions=7"].map(str::to_owned));
    backed_up(&site, &[]).kill();
    let (new, output) = restored(&site, "new", &[]);
    assert!(output.contains("num.partitions=7 (now 1)"), "{output}");
    assert_eq!(config(&new, "compression.type"), ("zstd".to_owned(), "topic"));
    assert!(follow(advice(&output)[0]), "{output}");
    assert_eq!(config(&new, "compression.type"), ("producer".to_owned(), "default"));
}

#[test]
fn a_default_of_the_new_cluster_stays_and_does_not_shorten_a_restored_topic() {
    let site = Site::new();
    backed_up(&site, &["min.insync.replicas=3"]).kill();
    let (new, _log) = site.start("new");
    succeeds(&new, &["cluster", "config", "set", "log.retention.ms=5", "min.insync.replicas=2"]);
    let output = succeeds(&new, &["restore", &site.url()]);
    for line in
        ["log.retention.ms=-1, because the cluster has 5", "replicas=3, because the cluster has 2"]
    {
        assert!(output.contains(line), "{output}");
    }
    assert_eq!(config(&new, "retention.ms"), ("-1".to_owned(), "topic"));
    assert_eq!(config(&new, "min.insync.replicas"), ("3".to_owned(), "topic"));
}

#[test]
fn settings_are_reported_as_newer_than_a_point_only_if_they_have_changed_since() {
    let site = Site::new();
    let node = backed_up(&site, &[]);
    let (url, point) = (site.url(), back_up_now(&node));
    let are_newer = || {
        back_up_now(&node);
        succeeds(&node, &["restore", &url, "--verify", "--until", &point]).contains("after --until")
    };
    assert!(!are_newer());
    succeeds(&node, &["quota", "set", "--user", "alice", "producer_byte_rate=5"]);
    assert!(are_newer());
}

#[test]
fn a_retention_that_would_delete_the_restored_records_is_raised() {
    let mut site = Site::new();
    site.settings.push("log.retention.check.interval.ms=3600000".to_owned());
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &[RARELY[0], ("retention.ms", "86400000")]);
    write(&mut node.connect(), 0..3);
    let report = succeeds(&node, &["backup", "now", "-o", "json"]);
    let report: Value = serde_json::from_str(&report).unwrap();
    node.kill();

    let (recent, output) =
        restored(&site, "recent", &["--until", report["time"].as_str().unwrap()]);
    assert_ne!(config(&recent, "retention.ms").0, "86400000", "{output}");

    // The records are from 1970, and so is the state that is restored.
    let (new, output) = restored(&site, "new", &["--topic", "t", "--until", "@5000"]);
    let retention_ms: i64 = config(&new, "retention.ms").0.parse().unwrap();
    assert!(retention_ms > crate::node::segments::now_ms(), "{output}");
    assert_eq!(read(&new.address), [0, 1, 2]);
    assert!(follow(advice(&output).last().unwrap()), "{output}");
    assert_eq!(config(&new, "retention.ms").0, "86400000");

    let (latest, output) = restored(&site, "latest", &[]);
    assert!(output.contains("retention will soon delete the oldest records of t"), "{output}");
    assert_eq!(config(&latest, "retention.ms").0, "86400000");
}
