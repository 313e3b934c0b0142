//! Status, health and `backup now` name the partitions whose uploads lack records or lag.

use std::fs;
use std::path::PathBuf;

use super::backup::{RARELY, restored, status};
use super::site::{Site, succeeds, wait_for_problem};
use super::tiers::*;
use crate::node::records::create;
use crate::node::requests::alter_topic;
use crate::node::segments::{flip_bit, segment_files};
use crate::node::{Node, eventually};

const INCOMPLETE: &str = "incomplete-uploads";

/// Uploads five records of `t`, of which offset 2 is corrupt, and stops the node. Returns the segment
/// and its intact bytes.
fn upload_with_a_gap(site: &Site, (key, value): (&str, &str)) -> (PathBuf, Vec<u8>) {
    let (node, _log) = site.start("own");
    create(&node, "t", 1, &RARELY[1..]);
    write(&mut node.connect(), 0..5);
    assert!(node.stop().success());
    let segment = segment_files(&site.path("own").join("t-0")).remove(0);
    let intact = fs::read(&segment).unwrap();
    assert_eq!(flip_bit(&segment, 2), 2);
    let (node, _log) = site.start("own");
    alter_topic(&node, "t", key, Some(value));
    assert_is_reported(&node);
    assert!(node.stop().success());
    (segment, intact)
}

/// Returns the error of `backup now`.
fn assert_is_reported(node: &Node) -> String {
    let (is_ok, output) = millrace(node, &["backup", "now"]);
    assert!(!is_ok && output.contains("lacks 1 offset(s) of t-0"), "{output}");
    assert_eq!(status(node, "t")["lacking_offsets"], 1);
    wait_for_problem(node, INCOMPLETE);
    output
}

fn assert_is_whole(site: &Site, node: &Node, offsets: std::ops::Range<i64>) {
    succeeds(node, &["backup", "now"]);
    assert_eq!(status(node, "t")["lacking_offsets"], 0);
    wait_until_unreported(node, INCOMPLETE);
    assert_eq!(read(&restored(site, "new", &[]).0.address), Vec::from_iter(offsets));
}

fn wait_until_unreported(node: &Node, kind: &str) {
    let health = || millrace(node, &["cluster", "health", "-o", "json"]).1;
    eventually(kind, || (!health().contains(kind)).then_some(()));
}

const UPLOADED: [(&str, &str); 2] = [RARELY[0], (config::TIERING_KEY, "true")];

#[test]
fn omitted_records_are_reported_after_a_restart_until_they_are_trimmed() {
    for config in UPLOADED {
        let site = Site::new();
        upload_with_a_gap(&site, config);
        let (node, _log) = site.start("own");
        wait_for_problem(&node, INCOMPLETE);
        let output = assert_is_reported(&node);
        let advice = output.split('`').find(|it| it.starts_with("millrace topic trim")).unwrap();
        succeeds(&node, &Vec::from_iter(advice.split(' ').skip(1)));
        assert_is_whole(&site, &node, 3..5);
    }
}

#[test]
fn omitted_records_are_uploaded_once_they_are_repaired() {
    for config in UPLOADED {
        let site = Site::new();
        let (segment, intact) = upload_with_a_gap(&site, config);
        fs::write(segment, intact).unwrap();
        assert_is_whole(&site, &site.start("own").0, 0..5);
    }
}

#[test]
fn health_names_a_tiered_topic_that_would_move_the_groups_of_others_far_back() {
    let site = Site::new();
    let (node, _log) = site.start("own");
    create(&node, "orders", 1, &RARELY);
    create(&node, "t", 1, &[UPLOADED[1], RARELY[1], (config::BACKUP_KEY, "-1")]);
    write(&mut node.connect(), 0..1);
    wait_for_problem(&node, "lagging-uploads");
    let output = succeeds(&node, &["cluster", "health"]);
    let advice = output.split('`').find(|it| it.starts_with("millrace topic alter t ")).unwrap();
    succeeds(&node, &Vec::from_iter(advice.split(' ').skip(1)));
    wait_until_unreported(&node, "lagging-uploads");
}
