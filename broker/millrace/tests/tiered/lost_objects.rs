//! Objects that vanish from the store while their cluster runs, and `millrace backup`.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::backup::{RARELY, generations, restored, status, write_and_back_up};
use super::site::{Site, succeeds, wait_for_problem};
use super::tiers::*;
use crate::node::records::{self, create};
use crate::node::segments::metric;
use crate::node::{Node, eventually};

/// What can happen to the parts of a partition, which are given in order.
const LOSSES: [fn(&[PathBuf]); 5] = [
    |parts| fs::remove_file(&parts[0]).unwrap(),
    |parts| fs::remove_file(parts.last().unwrap()).unwrap(),
    |parts| fs::write(&parts[0], &fs::read(&parts[0]).unwrap()[..100]).unwrap(),
    |parts| fs::remove_dir_all(parts[0].parent().unwrap()).unwrap(),
    |parts| fs::remove_dir_all(parts[0].ancestors().nth(2).unwrap()).unwrap(),
];

fn verify(site: &Site) -> bool {
    let words = ["restore", &site.url(), "--verify", "-b", "127.0.0.1:1"];
    crate::security::site::millrace(&words, "").status.success()
}

#[test]
fn backup_now_uploads_again_what_the_store_has_lost() {
    for tiering in ["false", "true"] {
        let site = Site::new();
        let (node, _log) = site.start("lost");
        create(&node, "t", 1, &[RARELY[0], RARELY[1], (config::TIERING_KEY, tiering)]);
        for (lose, first) in LOSSES.into_iter().zip((0..).step_by(2)) {
            write_and_back_up(&node, first..first + 1);
            write_and_back_up(&node, first + 1..first + 2);
            let parts = logs(&site.path("bucket"));
            lose(&parts);
            succeeds(&node, &["backup", "now", "--topic", "t"]);
            let is_repeated = logs(&site.path("bucket")).iter().any(|it| !parts.contains(it));
            assert!(is_repeated, "after offset {first}, with tiering {tiering}");
            // Objects that are deleted during a verification look lost.
            let last = parts.last().unwrap().parent().unwrap();
            eventually("the end of the old upload", || (!last.exists()).then_some(()));
            eventually("a whole backup", || verify(&site).then_some(()));
        }
        node.kill();
        assert_eq!(read(&restored(&site, "new", &[]).0.address), Vec::from_iter(0..10));
    }
}

#[test]
fn status_shows_what_the_store_has_lost() {
    for lose in LOSSES {
        let site = Site::new();
        let (node, _log) = site.start("lost");
        create(&node, "t", 1, &RARELY);
        (0..3).for_each(|number| write_and_back_up(&node, number..number + 1));
        // The loss is then not repaired at once.
        let mut slow = node.client();
        let limit = [("remote.log.manager.copy.max.bytes.per.second".to_owned(), Some("1".into()))];
        let defaults = client::ConfigResource::BrokerDefaults;
        client::Configs::of(&mut slow).alter(&defaults, &limit, false).unwrap();
        write_and_back_up(&node, 3..4);
        assert_eq!(status(&node, "t")["lacking_offsets"], 0);
        lose(&logs(&site.path("bucket")));
        assert_eq!(status(&node, "t")["lacking_offsets"], 4);
    }
}

#[test]
fn the_last_part_of_a_large_segment_is_missed_too() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..1);
    records::write(&node, "t", 0, 20, 500_000);
    succeeds(&node, &["backup", "now"]);
    write_and_back_up(&node, 0..1);
    let (first, parts) = (generations(&site), logs(&site.path("bucket")));
    let last = &parts[parts.len() - 2];
    assert!(!last.ends_with("00000.log"), "{parts:?}");
    fs::remove_file(last).unwrap();
    succeeds(&node, &["backup", "now"]);
    assert!(verify(&site) && !generations(&site).is_subset(&first));
}

#[test]
fn a_lost_part_without_a_local_copy_is_reported_until_it_is_back() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &COLD);
    write_and_back_up(&node, 0..20);
    wait_until_cold(&mut node.connect(), 10);
    let part = logs(&site.path("bucket")).remove(0);
    fs::rename(&part, site.path("part")).unwrap();
    let name = part.parent().unwrap().file_name().unwrap().to_str().unwrap();
    let segment_end: i64 = name.split('-').nth(1).unwrap().parse().unwrap();
    assert_eq!(status(&node, "t")["lacking_offsets"], segment_end);
    wait_for_problem(&node, "missing-objects");
    let (is_ok, output) = millrace(&node, &["backup", "now"]);
    assert!(
        !is_ok && output.contains(&format!("lacks {segment_end} offset(s) of t-0")),
        "{output}"
    );
    fs::rename(site.path("part"), &part).unwrap();
    assert_eq!(status(&node, "t")["lacking_offsets"], 0);
}

#[test]
fn a_check_reads_no_records_and_two_indexes_however_many_there_are() {
    let mut site = Site::new();
    let address = format!("{}:9644", crate::node::address::own_host());
    site.settings.push(format!("millrace.metrics.listen={address}"));
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    (0..12).for_each(|number| write_and_back_up(&node, 10 * number..10 * number + 10));
    let part = logs(&site.path("bucket")).remove(0);
    let index_bytes = fs::metadata(part.with_file_name("index")).unwrap().len() as f64;
    let read_by_status = |node: &Node| {
        let before = metric(&address, "remote_read_bytes_total");
        assert_eq!(status(node, "t")["lacking_offsets"], 0);
        metric(&address, "remote_read_bytes_total") - before
    };
    // A periodic listing may coincide with one of them.
    let least = (0..3).map(|_| read_by_status(&node)).fold(f64::MAX, f64::min);
    assert!((2.0 * index_bytes..4.0 * index_bytes).contains(&least), "{least} of {index_bytes}");
}

#[test]
fn status_says_so_if_the_store_cannot_be_checked() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..3);
    // A listing that overlapped the removal of the whole store would find the uploads lost.
    fs::remove_file(site.directory().join("identity")).unwrap();
    write(&mut node.connect(), 3..5);
    let words = ["backup", "status", "--timeout", "1s", "-o", "json"];
    assert!(succeeds(&node, &words[..4]).contains("not checked for 1 topic(s), such as t"));
    let report: Value = serde_json::from_str(&succeeds(&node, &words)).unwrap();
    let topic = report["topics"].as_array().unwrap().iter().find(|it| it["name"] == "t").unwrap();
    assert_eq!((&report["unchecked"], &topic["lacking_offsets"]), (&json!(["t"]), &json!(2)));
}
