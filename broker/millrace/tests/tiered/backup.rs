//! Backups of topics that are not tiered, and `millrace backup`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::site::{Site, objects, succeeds, wait_for_problem};
use super::tiers::*;
use crate::node::records::create;
use crate::node::requests::{alter_topic, delete_records};
use crate::node::segments::{fetch_keys, metric, write_large, write_record};
use crate::node::{Node, eventually};
use crate::share_groups::transactions::Producer;

/// Topic configs under which only `millrace backup now` and the first record cause an upload.
pub const RARELY: [(&str, &str); 2] = [(config::BACKUP_KEY, "3600000"), ("retention.ms", "-1")];

/// The directories of the generations in a site's store that have records.
pub fn generations(site: &Site) -> BTreeSet<PathBuf> {
    let dirs =
        logs(&site.path("bucket")).into_iter().map(|it| it.ancestors().nth(2).unwrap().to_owned());
    dirs.filter(|it| it.file_name().unwrap().to_str().unwrap().starts_with("backup-")).collect()
}

pub fn status(node: &Node, topic: &str) -> Value {
    let status: Value =
        serde_json::from_str(&succeeds(node, &["backup", "status", "-o", "json"])).unwrap();
    status["topics"].as_array().unwrap().iter().find(|it| it["name"] == topic).unwrap().clone()
}

/// A node with a store of its own, into which the site's is restored.
pub fn restored(site: &Site, name: &str, flags: &[&str]) -> (Node, String) {
    let new = Node::start(&site.path(name), 1, &PROMPT);
    let output = succeeds(&new, &[&["restore", &site.url()], flags].concat());
    (new, output)
}

pub fn write_and_back_up(node: &Node, numbers: std::ops::Range<i64>) {
    write(&mut node.connect(), numbers);
    succeeds(node, &["backup", "now"]);
}

#[test]
fn backup_now_uploads_open_segments_and_status_shows_what_a_restore_would_lack() {
    for (tiering, mode) in [("false", "backup"), ("true", "tiered")] {
        let mut site = Site::new();
        // Nothing but the backup flushes.
        site.settings.push("millrace.checkpoint.interval.ms=3600000".to_owned());
        let (node, _log) = site.start("lost");
        create(&node, "plain", 1, &[]);
        let (is_ok, output) = millrace(&node, &["backup", "now"]);
        assert!(!is_ok && output.contains("no topic is tiered or backed up"), "{output}");
        create(&node, "t", 1, &[RARELY[0], RARELY[1], (config::TIERING_KEY, tiering)]);
        write_and_back_up(&node, 0..5);
        assert_eq!(
            status(&node, "t"),
            json!({"name": "t", "mode": mode, "lacking_offsets": 0, "age_ms": 0})
        );
        assert_eq!(status(&node, "plain")["mode"], "none");
        for (topic, reason) in [("plain", "is not backed up"), ("absent", "does not exist")] {
            let (is_ok, output) = millrace(&node, &["backup", "now", "--topic", topic]);
            assert!(!is_ok && output.contains(reason), "{output}");
        }

        write(&mut node.connect(), 5..8);
        assert_eq!(status(&node, "t")["lacking_offsets"], 3);
        let mut open = Producer::new(&node, "x");
        open.send();
        let (is_ok, output) = millrace(&node, &["backup", "now", "--timeout", "3s"]);
        assert!(!is_ok && output.contains("an open transaction holds back t-0"), "{output}");
        open.end(true);
        succeeds(&node, &["group", "seek", "g", "--topic", "t", "--to", "7"]);
        succeeds(&node, &["backup", "now", "--topic", "t"]);
        assert_eq!(offset(&mut node.connect(), EARLIEST_LOCAL), Some(0));
        assert_eq!(
            offset(&mut node.connect(), LATEST_TIERED),
            Some(if mode == "tiered" { 10 } else { -1 })
        );
        node.kill();

        let (new, _) = restored(&site, "new", &[]);
        assert_eq!(read(&new.address), Vec::from_iter(0..10));
        assert_eq!(new.client().describe_group("g").unwrap().offsets[0].committed, Some(7));
    }
}

#[test]
fn the_interval_uploads_by_itself_and_the_metric_shows_a_store_that_is_gone() {
    let mut site = Site::new();
    site.settings
        .extend(["millrace.backup.interval.ms=100", "log.retention.ms=-1"].map(str::to_owned));
    let address = format!("{}:9644", crate::node::address::own_host());
    site.settings.push(format!("millrace.metrics.listen={address}"));
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &[]);
    let wait_until_uploaded =
        || eventually("the upload", || (status(&node, "t")["lacking_offsets"] == 0).then_some(()));
    write(&mut node.connect(), 0..3);
    wait_until_uploaded();
    let directory = site.directory();

    fs::rename(directory.join("identity"), site.path("identity")).unwrap();
    write(&mut node.connect(), 3..6);
    eventually("an overdue backup", || {
        (metric(&address, "backup_overdue_ms_max") > 0.0).then_some(())
    });
    assert!(metric(&address, "backup_age_ms_max") > 100.0);
    assert!(!millrace(&node, &["backup", "now", "--timeout", "1s"]).0);
    fs::rename(site.path("identity"), directory.join("identity")).unwrap();
    wait_until_uploaded();
    eventually("a current backup", || (metric(&address, "backup_age_ms_max") == 0.0).then_some(()));
    node.kill();
    assert_eq!(read(&restored(&site, "new", &[]).0.address), Vec::from_iter(0..6));
}

/// Creates the compacted topic `t` with the keys 0, 1 and 2.
pub fn create_compacted(node: &Node) {
    let compacted = [
        RARELY[0],
        ("cleanup.policy", "compact"),
        ("internal.segment.bytes", "250000"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("delete.retention.ms", "1"),
    ];
    create(node, "t", 1, &compacted);
    write_large(&node.address, 0..3);
}

/// Deletes key 0, and waits until the cleaner has removed its tombstone too.
pub fn compact_away_first_key(node: &Node) {
    write_record(&node.address, 0, 0, None);
    eventually("the purge of the tombstone", || {
        write_large(&node.address, 1..3);
        let records =
            node.client().reader("t", None, client::Start::Beginning).unwrap().read().unwrap();
        (records[0].offset > 3).then_some(())
    });
}

#[test]
fn a_compacted_topic_is_restored_without_its_deleted_keys_and_its_backup_stays_small() {
    let mut site = Site::new();
    site.settings.push("log.cleaner.backoff.ms=20".to_owned());
    let (node, _log) = site.start("lost");
    create_compacted(&node);
    succeeds(&node, &["backup", "now"]);
    let first = generations(&site);

    // The tombstone is gone before the next upload.
    compact_away_first_key(&node);
    succeeds(&node, &["backup", "now"]);
    eventually("a new generation only", || generations(&site).is_disjoint(&first).then_some(()));
    let (new, _) = restored(&site, "new", &[]);
    assert_eq!(fetch_keys(&mut new.connect(), 0), Ok([1, 2].into()));
    let (is_ok, output) =
        millrace(&new, &["restore", &site.url(), "--suffix", ".old", "--until", "@1"]);
    assert!(!is_ok && output.contains("so it may lack keys"), "{output}");

    alter_topic(&node, "t", "delete.retention.ms", Some("86400000"));
    for _ in 0..25 {
        write_large(&node.address, 1..3);
        succeeds(&node, &["backup", "now"]);
    }
    let bytes =
        || logs(&site.path("bucket")).iter().flat_map(fs::metadata).map(|it| it.len()).sum::<u64>();
    eventually("less than was uploaded", || (bytes() < 4_000_000).then_some(()));
}

#[test]
fn a_backup_follows_the_log_start_offset_and_is_deleted_only_with_consent() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..4);
    let (first, expired) = (generations(&site), logs(&site.path("bucket")));
    assert!(node.stop().success());
    let (node, _log) = site.start("lost");
    write_and_back_up(&node, 4..8);
    assert_eq!(generations(&site), first, "a new leader continues the generation");
    delete_records(&mut node.connect(), "t", [0], 5, 30_000);
    eventually("the deletion", || expired.iter().all(|it| !it.exists()).then_some(()));
    succeeds(&node, &["backup", "now"]);

    alter_topic(&node, "t", config::BACKUP_KEY, Some("-1"));
    assert_eq!(read(&restored(&site, "new", &[]).0.address), [5, 6, 7]);
    alter_topic(&node, "t", "remote.log.delete.on.disable", Some("true"));
    eventually("the deletion", || generations(&site).is_empty().then_some(()));
    assert_eq!(read(&node.address), Vec::<i64>::from([5, 6, 7]));
}

#[test]
fn tiering_takes_the_place_of_a_backup() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..4);
    alter_topic(&node, "t", config::TIERING_KEY, Some("true"));
    write_and_back_up(&node, 4..6);
    eventually("the deletion", || generations(&site).is_empty().then_some(()));
    assert_eq!(read(&restored(&site, "new", &[]).0.address), Vec::from_iter(0..6));
}

#[test]
fn a_node_on_an_older_directory_keeps_the_newer_backup() {
    let site = Site::new();
    let (node, _log) = site.start("original");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..4);
    assert!(node.stop().success());
    site.copy("original", "older");
    let (node, _log) = site.start("original");
    write_and_back_up(&node, 4..9);
    assert!(node.stop().success());
    let newer = generations(&site).pop_first().unwrap();
    let before: BTreeMap<_, _> = objects(&newer);

    let (node, _log) = site.start("older");
    wait_for_problem(&node, "store-conflict");
    write(&mut node.connect(), 4..6);
    assert!(!millrace(&node, &["backup", "now", "--timeout", "1s"]).0);
    succeeds(&node, &["store", "confirm", "--force"]);
    succeeds(&node, &["backup", "now"]);
    wait_for_problem(&node, "unknown-objects");
    assert_eq!(objects(&newer), before);
    assert_eq!(read(&restored(&site, "own", &[]).0.address), Vec::from_iter(0..6));
    let (other, _) = restored(&site, "other", &["--unknown-segments"]);
    assert_eq!(read(&other.address), Vec::from_iter(0..9));
    succeeds(&node, &["store", "clean"]);
    assert!(!newer.exists() && generations(&site).len() == 1);
}

#[test]
fn verify_needs_no_cluster_and_names_every_loss_and_a_lost_segment_is_uploaded_again() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    (0..4).for_each(|number| write_and_back_up(&node, number..number + 1));
    let stopped = node.address.clone();
    assert!(node.stop().success());
    let verify = || {
        let output = crate::security::site::millrace(
            &["restore", &site.url(), "--verify", "-b", &stopped],
            "",
        );
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    };
    let (is_ok, output) = verify();
    assert!(is_ok && output.contains("1 topic(s), and found 0 loss(es)"), "{output}");

    let parts = logs(&site.path("bucket"));
    fs::write(&parts[0], vec![0; fs::read(&parts[0]).unwrap().len()]).unwrap();
    fs::remove_dir_all(parts[1].parent().unwrap()).unwrap();
    fs::remove_dir_all(parts[3].parent().unwrap()).unwrap();
    let (is_ok, output) = verify();
    assert!(!is_ok && output.contains("found 3 loss(es)"), "{output}");
    for lost in [0, 1, 3] {
        assert!(output.contains(&format!("offsets {lost} to {lost} of t-0")), "{output}");
    }

    let (node, _log) = site.start("lost");
    succeeds(&node, &["backup", "now"]);
    assert!(verify().0);
}

#[test]
fn backup_now_skips_a_tiered_topic_whose_uploads_are_stopped() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "u", 1, &RARELY);
    create(&node, "t", 1, &[(config::TIERING_KEY, "true"), ("remote.log.copy.disable", "true")]);
    write(&mut node.connect(), 0..3);
    succeeds(&node, &["backup", "now", "--timeout", "30s"]);
    assert_eq!(status(&node, "t")["mode"], "none");
}

#[test]
fn the_interval_of_a_cluster_or_a_node_needs_a_store() {
    let (site, setting) = (Site::new(), "millrace.backup.interval.ms=1000");
    let no_store = "remote.log.storage.system.enable=false";
    let error = Node::startup_error(&site.path("file"), 1, &[no_store, setting]);
    assert!(error.contains("A backup needs an object store"), "{error}");
    let storeless = Node::start(&site.path("storeless"), 1, &[no_store]);
    let id = storeless.client().live_nodes().unwrap()[0].id.to_string();
    for scope in [&[][..], &["--node", &id]] {
        let (is_ok, output) =
            millrace(&storeless, &[&["cluster", "config", "set", setting], scope].concat());
        assert!(!is_ok && output.contains("A backup needs an object store"), "{output}");
    }
    succeeds(&storeless, &["cluster", "config", "set", "millrace.backup.interval.ms=-1"]);

    let (node, _log) = site.start("node");
    succeeds(&node, &["cluster", "config", "set", setting]);
    assert!(node.stop().success());
    let without_store = Node::start(&site.path("node"), 1, &[no_store]);
    succeeds(&without_store, &["cluster", "config", "set", "log.retention.bytes=5"]);
    succeeds(&without_store, &["cluster", "config", "delete", config::BACKUP_KEY]);
}
