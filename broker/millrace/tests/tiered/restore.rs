//! `millrace restore` into a cluster that shares the lost one's bucket.

use std::fs;
use std::path::{Path, PathBuf};

use client::{ConfigResource, Configs};

use super::tiers::*;
use crate::node::records::create;
use crate::node::requests::{batch, delete_records, produce};
use crate::node::segments::headers;
use crate::node::{Node, eventually};
use crate::share_groups::transactions::Producer;

#[test]
fn a_cluster_is_restored_from_its_bucket_and_the_missing_records_are_stated() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}/bucket", dir.path().display());
    lose_and_restore(dir.path(), &[format!("millrace.remote.url={url}")]);
}

#[test]
fn lost_objects_stop_a_restore_unless_data_loss_is_allowed() {
    let dir = tempfile::tempdir().unwrap();
    let lost = Node::start(&dir.path().join("lost"), 1, &PROMPT);
    create(&lost, "t", 1, &COLD);
    for end in [3, 6, 9, 12] {
        write(&mut lost.connect(), end - 3..end);
        wait_until_cold(&mut lost.connect(), end);
    }
    assert!(lost.stop().success());
    let bucket = dir.path().join("lost/.remote");
    let parts = logs(&bucket);
    fs::remove_file(&parts[1]).unwrap();
    fs::write(parts[2].with_file_name("index"), "corrupt").unwrap();
    let base = |nth: usize| -> i64 {
        parts[nth].parent().unwrap().file_name().unwrap().to_str().unwrap()[..20].parse().unwrap()
    };

    let new = Node::start(&dir.path().join("new"), 1, &PROMPT);
    let url = format!("file://{}", bucket.display());
    let (is_ok, output) = millrace(&new, &["restore", &url]);
    assert!(!is_ok && output.contains("--allow-data-loss"), "{output}");
    let (is_ok, output) = millrace(&new, &["restore", &url, "--allow-data-loss"]);
    assert!(is_ok, "{output}");
    let line = format!("skipped offsets {} to {} of t-0", base(1), base(2) - 1);
    assert!(output.contains(&line), "{output}");
    assert_eq!(read(&new.address), Vec::from_iter((0..base(1)).chain(base(2)..12)));
    let (_, output) = millrace(&new, &["topic", "describe", "t"]);
    assert!(output.contains("(local;"), "{output}");
}

#[test]
fn the_loss_of_the_oldest_or_the_newest_segment_stops_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let lost = Node::start(&dir.path().join("lost"), 1, &PROMPT);
    create(&lost, "t", 1, &COLD);
    for end in 1..=3 {
        write(&mut lost.connect(), end - 1..end);
        wait_until_cold(&mut lost.connect(), end);
    }
    assert!(lost.stop().success());
    let bucket = dir.path().join("lost/.remote");
    let (parts, url) = (logs(&bucket), format!("file://{}", bucket.display()));

    let new = Node::start(&dir.path().join("new"), 1, &PROMPT);
    for nth in [2, 0] {
        fs::remove_dir_all(parts[nth].parent().unwrap()).unwrap();
        let (is_ok, output) = millrace(&new, &["restore", &url]);
        let line = format!("cannot restore offsets {nth} to {nth} of t-0");
        assert!(!is_ok && output.contains(&line), "{output}");
    }
    let (is_ok, output) = millrace(&new, &["restore", &url, "--allow-data-loss"]);
    assert!(is_ok && output.matches("skipped offsets").count() >= 2, "{output}");
    assert_eq!(read(&new.address), [1]);
}

#[test]
fn an_aborted_record_stays_hidden_whichever_objects_of_its_marker_are_missing() {
    let dir = tempfile::tempdir().unwrap();
    let lost = Node::start(&dir.path().join("lost"), 1, &PROMPT);
    create(&lost, "t", 1, &COLD);
    let mut aborted = Producer::new(&lost, "x");
    assert_eq!(aborted.send(), 0);
    write(&mut lost.connect(), 2..12);
    aborted.end(false);
    wait_until_cold(&mut lost.connect(), 13);
    let mut committed = Producer::new(&lost, "x");
    assert_eq!(committed.send(), 13);
    committed.end(true);
    wait_until_cold(&mut lost.connect(), 16);
    assert!(lost.stop().success());
    let bucket = dir.path().join("lost/.remote");
    let (parts, url) = (logs(&bucket), format!("file://{}", bucket.display()));
    let offsets =
        |part: &PathBuf| headers(&fs::read(part).unwrap()).into_iter().map(|it| it.base_offset);
    let of_marker = parts.iter().find(|part| offsets(part).any(|it| it == 12)).unwrap();
    let (mut expected, with_marker) =
        (Vec::from_iter((2..12).chain(13..15)), Vec::from_iter(offsets(of_marker)));
    let restore = |name: &str, flags: &[&str]| {
        let new = Node::start(&dir.path().join(name), 1, &PROMPT);
        let (is_ok, output) = millrace(&new, &[&["restore", &url, "--no-tiering"], flags].concat());
        if is_ok { Ok(read(&new.address)) } else { Err(output) }
    };

    fs::remove_file(of_marker.with_file_name("index")).unwrap();
    assert_eq!(restore("rebuilt", &[]).as_ref(), Ok(&expected));

    fs::remove_dir_all(of_marker.parent().unwrap()).unwrap();
    expected.retain(|offset| !with_marker.contains(offset));
    assert!(restore("stopped", &[]).unwrap_err().contains("--allow-data-loss"));
    assert_eq!(restore("replaced", &["--allow-data-loss"]).as_ref(), Ok(&expected));

    fs::remove_file(parts[0].with_file_name("index")).unwrap();
    assert_eq!(restore("undecided", &["--allow-data-loss"]), Ok(expected));
}

/// `store` is the settings of the object store.
pub(super) fn lose_and_restore(dir: &Path, store: &[String]) {
    let settings: Vec<_> = store.iter().map(String::as_str).chain(PROMPT).collect();
    let lost = Node::start(&dir.join("lost"), 2, &settings);
    create(&lost, "t", 1, &COLD);
    create(&lost, "plain", 2, &[("max.message.bytes", "5000")]);
    let connection = &mut lost.connect();
    assert_eq!(produce(connection, "plain", [1], &batch(10, None)), [0]);
    write(connection, 0..30);
    let mut aborted = Producer::new(&lost, "a");
    aborted.send();
    aborted.end(false);
    wait_until_cold(connection, 33);
    delete_records(connection, "t", [0], 3, 30_000);
    let expected = Vec::from_iter(3..30);
    assert_eq!(read(&lost.address), expected);
    // An open transaction holds back the uploads.
    assert_eq!(Producer::new(&lost, "open").send(), 33);
    for (group, offset) in [("behind", "12"), ("ahead", "35")] {
        let (is_ok, output) =
            millrace(&lost, &["group", "seek", group, "--topic", "t", "--to", offset]);
        assert!(is_ok, "{output}");
    }
    assert!(lost.stop().success());

    let new = Node::start(&dir.join("new"), 1, &settings);
    let file = dir.join("store.properties");
    fs::write(&file, format!("node.id=1\n{}", store.join("\n"))).unwrap();
    let words = [
        "restore",
        "--server-config",
        file.to_str().unwrap(),
        "--latest-offsets",
        "--allow-data-loss",
    ];
    let restore = || millrace(&new, &words[..3]);
    let (is_ok, plan) = millrace(&new, &[&words[..3], &["--dry-run"]].concat());
    assert!(is_ok && plan.contains("reads 9 offset(s) again"), "{plan}");
    let (is_ok, output) = millrace(&new, &words);
    assert!(is_ok, "{output}");
    for line in [
        "t-0: offsets 33 to 34 were not uploaded",
        "plain is not tiered",
        "group ahead had",
        "group behind may skip",
    ] {
        assert!(output.contains(line), "{output}");
    }
    let mut client = new.client();
    for (group, offset) in [("behind", 12), ("ahead", 33)] {
        assert_eq!(client.describe_group(group).unwrap().offsets[0].committed, Some(offset));
    }
    assert_eq!(client.describe_topic("plain").unwrap().partitions.len(), 2);
    let configs =
        Configs::of(&mut client).describe(&ConfigResource::Topic("plain".into())).unwrap();
    assert!(
        configs
            .iter()
            .any(|it| it.name == "max.message.bytes" && it.value.as_deref() == Some("5000"))
    );
    write(&mut new.connect(), 33..35);
    wait_until_cold(&mut new.connect(), 35);
    assert_eq!(read(&new.address), [&expected[..], &[33, 34]].concat());

    // The new cluster deletes its own objects and none of the lost one's.
    client.delete_topic("t").unwrap();
    eventually("a second restore", || restore().0.then_some(()));
    assert_eq!(read(&new.address), expected);
}
