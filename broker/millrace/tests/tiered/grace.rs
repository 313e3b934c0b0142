//! Deleted records stay in the store for the grace period, and a point says when it has lost them.

use serde_json::{Value, json};

use super::backup::{
    RARELY, compact_away_first_key, create_compacted, generations, restored, write_and_back_up,
};
use super::site::{Site, succeeds};
use super::tiers::*;
use crate::node::records::create;
use crate::node::requests::alter_topic;
use crate::node::segments::fetch_keys;
use crate::node::{Node, eventually};

const GRACE_KEY: &str = "millrace.backup.deleted.retention.ms";

/// A site with the default grace period.
fn site() -> Site {
    let mut site = Site::new();
    site.settings.retain(|it| !it.starts_with(GRACE_KEY));
    let prompt = ["log.retention.check.interval.ms=50", "log.initial.task.delay.ms=0"];
    site.settings.extend(prompt.into_iter().chain(["log.cleaner.backoff.ms=20"]).map(String::from));
    site
}

fn report(node: &Node, words: &[&str]) -> Value {
    let words = [words, &["-o", "json", "-b", &node.address]].concat();
    serde_json::from_slice(&crate::security::site::millrace(&words, "").stdout).unwrap()
}

/// Returns the time of the new point.
fn back_up(node: &Node) -> String {
    report(node, &["backup", "now"])["time"].as_str().unwrap().to_owned()
}

/// Whether the point is complete, and its lost topics. The cluster and the store alone must agree.
fn verdict(site: &Site, node: &Node, time: &str) -> Value {
    let [own, offline] =
        [&["backup", "list"][..], &["restore", &site.url(), "--list"]].map(|words| {
            let list = report(node, words);
            let point =
                list["points"].as_array().unwrap().iter().find(|it| it["time"] == time).unwrap();
            json!([point["complete"], point["lost_topics"]])
        });
    assert_eq!(own, offline);
    own
}

fn shorten_grace(node: &Node) {
    succeeds(node, &["cluster", "config", "set", &format!("{GRACE_KEY}=1")]);
}

#[test]
fn a_point_outlives_retention_and_a_restart_until_the_grace_period_ends() {
    for tiering in ["false", "true"] {
        let site = site();
        let (node, _log) = site.start("lost");
        create(&node, "t", 1, &[RARELY[0], RARELY[1], (config::TIERING_KEY, tiering)]);
        write(&mut node.connect(), 0..10);
        let (time, parts) = (back_up(&node), logs(&site.path("bucket")));
        alter_topic(&node, "t", "retention.ms", Some("7"));
        eventually("retention", || (offset(&mut node.connect(), EARLIEST)? == 10).then_some(()));
        alter_topic(&node, "t", "retention.ms", Some("-1"));
        assert!(node.stop().success());

        let (node, _log) = site.start("lost");
        write(&mut node.connect(), 10..12);
        let later = back_up(&node);
        assert_eq!(verdict(&site, &node, &time), json!([true, []]));
        assert!(!millrace(&node, &["cluster", "health"]).1.contains("object store"));
        assert_eq!(
            read(&restored(&site, "then", &["--until", &time]).0.address),
            Vec::from_iter(0..10)
        );
        assert_eq!(read(&restored(&site, "latest", &[]).0.address), [10, 11]);

        shorten_grace(&node);
        eventually("the expiry", || parts.iter().all(|it| !it.exists()).then_some(()));
        assert_eq!(verdict(&site, &node, &time), json!([false, ["t"]]));
        assert_eq!(verdict(&site, &node, &later), json!([true, []]));
    }
}

#[test]
fn a_purge_erases_the_trimmed_records_of_a_topic_and_no_others() {
    for (tiering, interval) in [("false", "3600000"), ("true", "3600000"), ("false", "-1")] {
        let site = site();
        let (node, _log) = site.start("lost");
        create(&node, "t", 1, &[RARELY[0], RARELY[1], (config::TIERING_KEY, tiering)]);
        write(&mut node.connect(), 0..4);
        let (time, parts) = (back_up(&node), logs(&site.path("bucket")));
        write_and_back_up(&node, 4..8);
        succeeds(&node, &["topic", "trim", "t", "--before", "4"]);
        let later = back_up(&node);
        assert_eq!(verdict(&site, &node, &time), json!([true, []]));

        alter_topic(&node, "t", config::BACKUP_KEY, Some(interval));
        assert!(
            succeeds(&node, &["backup", "purge", "t"]).contains("the deleted records of topic t")
        );
        assert!(!parts.iter().any(|it| it.exists()));
        assert_eq!(verdict(&site, &node, &time), json!([false, ["t"]]));
        assert_eq!(verdict(&site, &node, &later), json!([true, []]));
        assert!(succeeds(&node, &["backup", "list"]).contains("incomplete  lost: t"));
        assert_eq!(read(&restored(&site, "new", &[]).0.address), Vec::from_iter(4..8));
        let (is_ok, output) = millrace(&node, &["backup", "purge", "absent"]);
        assert!(!is_ok && output.contains("no topic has that name"), "{output}");
    }
}

#[test]
fn a_replaced_generation_keeps_its_points_and_revives_no_key() {
    for is_purged in [false, true] {
        let site = site();
        let (node, _log) = site.start("lost");
        create_compacted(&node);
        let (time, first) = (back_up(&node), generations(&site));
        compact_away_first_key(&node);
        let later = back_up(&node);
        assert_eq!(verdict(&site, &node, &time), json!([true, []]));
        let keys =
            |name, flags: &[&str]| fetch_keys(&mut restored(&site, name, flags).0.connect(), 0);
        assert_eq!(keys("then", &["--until", &time]), Ok([0, 1, 2].into()));
        assert_eq!(keys("latest", &[]), Ok([1, 2].into()));

        match is_purged {
            true => drop(succeeds(&node, &["backup", "purge", "t"])),
            false => shorten_grace(&node),
        }
        eventually("the deletion", || generations(&site).is_disjoint(&first).then_some(()));
        assert_eq!(verdict(&site, &node, &time), json!([false, ["t"]]));
        assert_eq!(verdict(&site, &node, &later), json!([true, []]));
    }
}
