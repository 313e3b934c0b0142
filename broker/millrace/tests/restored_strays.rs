//! `millrace.log.dirs.discard.lost` keeps the records of a directory that was restored as a stray.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;

use record::BatchBuilder;

use crate::drives::{command, drive, partitions_on, wait_offline};
use crate::last_copies::{files, put_back, records_in};
use crate::node::numbers::read_numbers;
use crate::node::place::{Place, create, places, read, voters, wait_in_sync, write};
use crate::node::requests::{alter_broker, alter_topic, produce};
use crate::node::segments::{metric, stored_bytes};
use crate::node::{Node, eventually};

fn start(places: &[Place]) -> Vec<Node> {
    let spawn = |place| {
        let mut command = command(place, &voters(places), "ab");
        command.args(["--set", "log.cleaner.backoff.ms=100"]);
        Node::spawn(command)
    };
    Vec::from_iter(places.iter().map(spawn)).into_iter().map(|node| node.ready()).collect()
}

/// The drive that has `t-0`, and the other one.
fn drives_of(place: &Place) -> [PathBuf; 2] {
    let names = if partitions_on(place, 'a').is_empty() { ['b', 'a'] } else { ['a', 'b'] };
    names.map(|name| drive(place, name))
}

/// Writes the next numbers, one in each batch, and waits until every replica's segments have them.
fn write_and_flush(places: &[Place], numbers: Range<u32>) {
    write(&places[0], "t", numbers.clone());
    for place in places {
        let stored = |name| stored_bytes(&drive(place, name).join("t-0"));
        let batches = || record::batches(&[stored('a'), stored('b')].concat()).count() as u32;
        eventually("the records are flushed", || (batches() >= numbers.end).then_some(()));
    }
}

/// Stops the nodes, destroys every drive that has `t-0`, and restores the last node's directory as
/// a stray. Then replaces the drives, and gives up their records.
fn discard_with_a_stray(places: &[Place], nodes: Vec<Node>) -> Vec<Node> {
    let drives = Vec::from_iter(places.iter().map(drives_of));
    nodes.into_iter().for_each(|node| assert!(node.stop().success()));
    let [lost, kept] = drives.last().unwrap();
    fs::rename(lost.join("t-0"), kept.join("t-0.restored-stray")).unwrap();
    drives.iter().for_each(|[lost, _]| fs::remove_dir_all(lost).unwrap());
    let nodes = start(places);
    places.iter().for_each(|place| wait_offline(place, &[0].into()));
    drives.iter().for_each(|[lost, _]| fs::create_dir(lost).unwrap());
    alter_broker(&nodes[0], "", "millrace.log.dirs.discard.lost", "true");
    places.iter().for_each(|place| wait_offline(place, &BTreeSet::new()));
    nodes
}

#[test]
fn discarding_lost_drives_keeps_the_records_of_a_stray_on_the_node_of_any_replica() {
    for ids in [&[1][..], &[1, 2, 3]] {
        let dir = tempfile::tempdir().unwrap();
        let places = places(dir.path(), ids);
        let nodes = start(&places);
        create(&places[0], "t", 1, ids.len() as i16);
        write_and_flush(&places, 0..20);
        let _nodes = discard_with_a_stray(&places, nodes);
        wait_in_sync(&places[0], "t", ids.len());
        assert_eq!(read(&places[0], "t"), (0..20).collect(), "{ids:?}");
    }
}

#[test]
fn discarding_lost_drives_prefers_the_longest_of_several_strays() {
    let dir = tempfile::tempdir().unwrap();
    let places = places(dir.path(), &[1, 2, 3]);
    let nodes = start(&places);
    create(&places[0], "t", 1, 3);
    write_and_flush(&places, 0..10);
    let [own, other] = drives_of(&places[0]);
    // The node runs, so a temporary file may go while the directory is copied.
    let stray = other.join("t-0.restored-stray");
    fs::create_dir(&stray).unwrap();
    put_back(&stray, &files(&own.join("t-0")));
    assert!(records_in(&stray) >= 10, "the copy has the flushed records");
    write_and_flush(&places, 10..20);
    let _nodes = discard_with_a_stray(&places, nodes);
    wait_in_sync(&places[0], "t", 3);
    assert_eq!(read(&places[0], "t"), (0..20).collect());
}

#[test]
fn discarding_a_lost_drive_keeps_the_cleaned_part_of_a_compacted_stray() {
    let dir = tempfile::tempdir().unwrap();
    let places = places(dir.path(), &[1]);
    let (nodes, place) = (start(&places), &places[0]);
    create(place, "t", 1, 1);
    let configs = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    configs.into_iter().for_each(|(key, value)| alter_topic(&nodes[0], "t", key, Some(value)));
    write(place, "t", 0..20);
    // The purge offset follows one pass behind the cleaned offset.
    for _ in 0..3 {
        write(place, "t", 10..12);
        let is_compacted = || read_numbers(&place.address(), "t").values().all(|it| *it == 1);
        eventually("a pass of compaction", || is_compacted().then_some(()));
    }
    let _nodes = discard_with_a_stray(&places, nodes);
    assert_eq!(read(place, "t"), (0..20).collect());
}

#[test]
fn discarding_a_lost_drive_skips_the_large_batch_that_a_restored_stray_lacks() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let mut without_checkpoints = command(place, "", "ab");
    let node = Node::run(command(place, "", "ab"));
    create(place, "t", 2, 1);
    write(place, "t", 0..20);
    let lost = partitions_on(place, 'a');
    let index = *lost.first().unwrap();
    assert!(node.stop().success());
    let name = format!("t-{index}");
    let stray = drive(place, 'b').join(format!("{name}.restored-stray"));
    let mut copy = Command::new("cp");
    assert!(
        copy.arg("-a").arg(drive(place, 'a').join(name)).arg(stray).status().unwrap().success()
    );

    without_checkpoints.args(["--set", "millrace.checkpoint.interval.ms=3600000"]);
    let metrics = place.metrics_address();
    without_checkpoints.args(["--set", &format!("millrace.metrics.listen={metrics}")]);
    let node = Node::run(without_checkpoints);
    // The first batches after a start may go to the WAL, and survive. They read as the number 0.
    let mut zeros = BatchBuilder::new();
    zeros.push(1_000, None, Some(&[b'0'; 500_000]), &[]).unwrap();
    let zeros = zeros.finish().unwrap();
    eventually("an extent", || {
        assert_eq!(produce(&mut node.connect(), "t", index..index + 1, zeros), [0]);
        (metric(&metrics, "produce_extents_total") > 0.0).then_some(())
    });
    node.kill();
    fs::remove_dir_all(drive(place, 'a')).unwrap();
    let mut verbose = command(place, "", "ab");
    verbose.args(["--set", "millrace.log.level=info"]);
    let (node, log) = Node::run_listening(verbose);
    wait_offline(place, &lost);
    fs::create_dir(drive(place, 'a')).unwrap();
    log.wait_for("no other replica has them");
    alter_broker(&node, "1", "millrace.log.dirs.discard.lost", "true");
    log.wait_for("lost records are restored or deleted");
    write(place, "t", 20..40);
    assert_eq!(read(place, "t"), (0..40).collect());
}
