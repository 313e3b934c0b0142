//! Files that a reassignment or an upload releases are kept while the other replicas are corrupt.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use client::Assigned;
use protocol::ErrorCode;

use crate::corruption::{dir, fill};
use crate::last_copies::is_confirmed;
use crate::node::cluster::{Cluster, NODES};
use crate::node::eventually;
use crate::node::requests::{TOPIC, alter};
use crate::node::segments::*;

/// A shrink first waits 30 s for a stuck repair.
const KEPT_WAIT_MAX: Duration = Duration::from_secs(90);

/// Starts a reassignment of `t` to one node.
fn reassign(cluster: &Cluster, node: usize) {
    let replicas = vec![node as i32 + 1];
    let wanted = [Assigned { topic: "t".to_owned(), partition: 0, replicas }];
    eventually("the reassignment starts", || cluster.client().reassign(&wanted).ok());
}

fn first_segment(cluster: &Cluster, node: usize) -> PathBuf {
    segment_files(&dir(cluster, node)).remove(0)
}

fn strays(cluster: &Cluster, node: usize) -> Vec<PathBuf> {
    let dirs = fs::read_dir(cluster.home(node).join("data")).unwrap().map(|it| it.unwrap().path());
    dirs.filter(|dir| dir.to_string_lossy().ends_with("-stray")).collect()
}

/// Waits until the node has this first segment in a stray that only an operator deletes.
fn wait_kept(cluster: &Cluster, node: usize, segment: &[u8]) {
    let kept = testkit::poll(KEPT_WAIT_MAX, || {
        let stray = strays(cluster, node).into_iter().find(|it| is_confirmed(it))?;
        (fs::read(segment_files(&stray).first()?).ok()? == segment).then_some(())
    });
    assert!(kept.is_some(), "node {node} has only {:?}", strays(cluster, node));
}

fn wait_removed(cluster: &Cluster, node: usize) {
    eventually("the replica is removed", || (!dir(cluster, node).exists()).then_some(()));
}

fn wait_unreadable(cluster: &Cluster, node: usize, offset: i64) {
    eventually("the fetch fails", || {
        let fetched = fetch_batches(&mut cluster.connect(node), offset);
        (fetched == Err(ErrorCode::CorruptMessage)).then_some(())
    });
}

/// Corrupts batches of a node's first segment while it is stopped, and returns the segment.
fn corrupt(cluster: &mut Cluster, node: usize, batches: &[usize]) -> Vec<u8> {
    cluster.stop(node);
    let file = first_segment(cluster, node);
    for nth in batches {
        flip_bit(&file, *nth);
    }
    cluster.restart(node);
    fs::read(file).unwrap()
}

fn with_three_replicas(cluster: Cluster) -> Cluster {
    cluster.create_configured("t", 1, 3, &[SMALL_SEGMENTS]);
    fill(&cluster, &[0, 1, 2]);
    cluster
}

#[test]
fn only_the_first_reassignment_that_skips_corruption_leaves_a_stray() {
    let mut cluster = Cluster::start();
    cluster.create_configured("t", 1, 1, &[SMALL_SEGMENTS]);
    let [first, second, third] = [0, 1, 2].map(|nth| (cluster.leader("t", 0) + nth) % NODES);
    fill(&cluster, &[first]);
    let segment = corrupt(&mut cluster, first, &[3]);
    reassign(&cluster, second);
    wait_kept(&cluster, first, &segment);

    reassign(&cluster, third);
    wait_removed(&cluster, second);
    eventually("the stray is deleted", || strays(&cluster, second).is_empty().then_some(()));
}

#[test]
fn a_source_that_restarts_after_its_copy_has_skipped_corruption_leaves_a_stray() {
    let mut cluster = Cluster::start_with(|_| "broker.session.timeout.ms=600000\n".to_owned());
    cluster.create_configured("t", 1, 1, &[SMALL_SEGMENTS]);
    let [source, target, absent] = [0, 1, 2].map(|nth| (cluster.leader("t", 0) + nth) % NODES);
    let stored = fill(&cluster, &[source]);
    let segment = corrupt(&mut cluster, source, &[3]);
    // The reassignment cannot finish while one of its nodes is down.
    cluster.kill(absent);
    let replicas = vec![target as i32 + 1, absent as i32 + 1];
    let wanted = [Assigned { topic: "t".to_owned(), partition: 0, replicas }];
    eventually("the reassignment starts", || cluster.client().reassign(&wanted).ok());
    let end = &stored[stored.len() - headers(&stored).last().unwrap().size..];
    eventually("the copy has passed the corruption", || {
        let copy = dir(&cluster, target);
        (copy.exists() && stored_bytes(&copy).ends_with(end)).then_some(())
    });
    cluster.stop(source);
    let marks = fs::read_dir(dir(&cluster, source)).unwrap().map(|it| it.unwrap().path());
    assert_eq!(marks.filter(|it| it.extension().is_some_and(|it| it == "unrepairable")).count(), 1);
    cluster.restart(absent);
    cluster.restart(source);
    wait_kept(&cluster, source, &segment);
}

#[test]
fn a_shrink_past_a_stuck_repair_keeps_the_removed_replicas() {
    let mut cluster = with_three_replicas(Cluster::start());
    corrupt(&mut cluster, 0, &[3, 8]);
    let segments = [1, 2].map(|node| (node, corrupt(&mut cluster, node, &[3])));
    wait_unreadable(&cluster, 0, 3);
    reassign(&cluster, 0);
    for (node, segment) in segments {
        wait_kept(&cluster, node, &segment);
    }
}

#[test]
fn a_replica_that_was_removed_while_down_is_kept_if_the_remaining_one_is_corrupt() {
    let mut cluster = with_three_replicas(Cluster::start());
    cluster.stop(2);
    let segment = fs::read(first_segment(&cluster, 2)).unwrap();
    reassign(&cluster, 0);
    wait_removed(&cluster, 1);
    corrupt(&mut cluster, 0, &[3]);
    wait_unreadable(&cluster, 0, 3);
    cluster.restart(2);
    wait_kept(&cluster, 2, &segment);
}

#[test]
fn every_replica_keeps_a_segment_whose_upload_lacks_records() {
    thread_local!(static STORE: tempfile::TempDir = tempfile::tempdir().unwrap());
    let mut cluster = with_three_replicas(Cluster::start_with(|_| {
        let store = STORE.with(|it| it.path().display().to_string());
        format!(
            "remote.log.storage.system.enable=true\nmillrace.remote.url=file://{store}\n\
             remote.log.manager.task.interval.ms=50\n"
        )
    }));
    let segments = [0, 1, 2].map(|node| (node, corrupt(&mut cluster, node, &[3])));
    for (key, value) in [("remote.storage.enable", "true"), ("local.retention.bytes", "0")] {
        eventually("the config is altered", || {
            let altered = alter(&mut cluster.connect(0), TOPIC, "t", key, Some(value));
            (altered == ErrorCode::None).then_some(())
        });
    }
    for (node, segment) in segments {
        wait_kept(&cluster, node, &segment);
    }
}

#[test]
fn a_shrink_first_repairs_corruption_that_nothing_has_read() {
    let unscrubbed = Cluster::start_with(|_| "millrace.scrub.bytes.per.second=0\n".to_owned());
    let mut cluster = with_three_replicas(unscrubbed);
    let stored = stored_bytes(&dir(&cluster, 0));
    cluster.stop(0);
    let files = segment_files(&dir(&cluster, 0));
    flip_bit(&files[0], 3);
    remove_segment(&files[1], false);
    cluster.restart(0);
    reassign(&cluster, 0);
    [1, 2].into_iter().for_each(|node| wait_removed(&cluster, node));
    assert!(stored_bytes(&dir(&cluster, 0)) == stored, "the remaining replica lacks records");
}
