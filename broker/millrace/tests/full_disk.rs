//! A data directory on a file system that another program fills while clients produce. Produce is
//! rejected with a retriable error, other requests are served, no acknowledged record is lost, and
//! the node recovers.

use crate::node::load::Load;
use crate::node::records::{assert_all_there, create, read_all, write};
use crate::node::small_disk::{self, Foreign};
use crate::node::{Node, eventually};
use client::{Connection, NewTopic};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::*;
use protocol::{ErrorCode, StrBytes};

/// Small WAL files and short intervals, so that files are made and checkpoints written all the
/// time.
const BUSY: [&str; 4] = [
    "millrace.wal.file.bytes=4194304",
    "millrace.checkpoint.interval.ms=100",
    "millrace.tail.cache.bytes=4194304",
    "log.segment.bytes=1048576",
];

fn settings(reserve: &str) -> Vec<&str> {
    BUSY.into_iter().chain([reserve]).collect()
}

fn commit_offset(connection: &mut Connection, offset: i64) {
    assert_eq!(try_commit_offset(connection, offset), ErrorCode::None.code());
}

/// Returns the error code.
fn try_commit_offset(connection: &mut Connection, offset: i64) -> i16 {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(StrBytes::from_static_str("t")))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(StrBytes::from_static_str("g")))
        .with_topics(vec![topic]);
    let response = connection.call_up_to(&request, 9).expect("a response");
    response.topics[0].partitions[0].error_code
}

/// Waits until the group's coordinator has loaded, and has committed an offset.
fn create_group(connection: &mut Connection) {
    let request = FindCoordinatorRequest::default()
        .with_coordinator_keys(vec![StrBytes::from_static_str("g")]);
    eventually("the coordinator is there", || {
        let found = connection.call(&request).expect("a response");
        (found.coordinators[0].error_code == ErrorCode::None.code()).then_some(())
    });
    eventually("the first commit", || (try_commit_offset(connection, 0) == 0).then_some(()));
}

#[test]
fn below_the_reserve_only_produce_is_rejected_and_the_node_recovers() {
    small_disk::with(96, |disk| {
        let data = disk.join("data");
        let settings = settings("millrace.disk.reserve.bytes=16777216");
        let mut node = Node::start(&data, 2, &settings);
        create(&node, "t", 2, &[]);
        let mut connection = node.connect();
        create_group(&mut connection);
        let load = Load::start(&node.address, 0);
        load.progress(500);
        let foreign = Foreign::fill(disk, "foreign");
        load.wait_for_rejection();
        load.wait_for_rejection();
        // All other requests are still served.
        assert!(!read_all(&node, "t").is_empty());
        for offset in 2..50 {
            commit_offset(&mut connection, offset);
        }
        let made = NewTopic { name: "u".into(), partitions: Some(1), ..NewTopic::default() };
        node.client().create_topic(&made).expect("a topic is created");
        node.client().delete_topic("u").expect("and deleted");
        assert!(node.is_alive());
        drop(foreign);
        load.progress(500);
        let acknowledged = load.end();
        assert_all_there(&node, &acknowledged);
        node.kill();
        assert_all_there(&Node::start(&data, 1, &settings), &acknowledged);
    });
}

#[test]
fn a_disk_without_any_space_under_load_loses_nothing_and_recovers() {
    small_disk::with(96, |disk| {
        let data = disk.join("data");
        let settings = settings("millrace.disk.reserve.bytes=0");
        let mut node = Node::start(&data, 2, &settings);
        create(&node, "t", 2, &[]);
        let load = Load::start(&node.address, 0);
        for round in 0..2 {
            load.progress(500);
            let foreign = Foreign::fill(disk, &format!("foreign-{round}"));
            load.wait_for_rejection();
            assert!(node.is_alive());
            assert!(!read_all(&node, "t").is_empty());
            drop(foreign);
        }
        load.progress(500);
        let acknowledged = load.end();
        assert_all_there(&node, &acknowledged);
        node.kill();
        assert_all_there(&Node::start(&data, 2, &settings), &acknowledged);
    });
}

#[test]
fn offset_commits_leave_the_wal_of_a_full_disk_room_for_a_deletion() {
    small_disk::with(96, |disk| {
        let mut settings = settings("millrace.disk.reserve.bytes=0");
        settings[0] = "millrace.wal.file.bytes=1048576";
        let node = Node::start(&disk.join("data"), 1, &settings);
        create(&node, "t", 1, &[]);
        // The records are old, so retention would free their space before the deletion.
        create(&node, "big", 1, &[("file.delete.delay.ms", "0"), ("retention.ms", "-1")]);
        write(&node, "big", 0, 1_000, 20_000);
        let mut connection = node.connect();
        create_group(&mut connection);

        // The other program also takes what the node frees: its ballast and its spare WAL files.
        let mut foreign = Vec::new();
        let rejections = (0..200).filter(|round| {
            foreign.push(Foreign::fill(disk, &format!("foreign-{round}")));
            (1..100).any(|offset| try_commit_offset(&mut connection, offset) != 0)
        });
        assert_eq!(rejections.take(3).count(), 3);

        node.client().delete_topic("big").expect("the topic is deleted");
        eventually("commits resume", || (try_commit_offset(&mut connection, 1) == 0).then_some(()));
    });
}

/// Another program takes every free byte, including those the node releases, so only deleting
/// records makes room.
#[test]
fn on_a_disk_that_another_program_filled_delete_records_frees_space() {
    small_disk::with(96, |disk| {
        let data = disk.join("data");
        let settings = settings("millrace.disk.reserve.bytes=0");
        let node = Node::start(&data, 1, &settings);
        create(&node, "t", 2, &[("file.delete.delay.ms", "0")]);
        let load = Load::start(&node.address, 0);
        load.progress(8_000);
        let foreign = [0, 1].map(|round| {
            let foreign = Foreign::fill(disk, &format!("foreign-{round}"));
            load.wait_for_rejection();
            foreign
        });
        let deleted = load.end();
        delete_records(&mut node.connect());
        let load = Load::start(&node.address, 1 + deleted.last().expect("some were acknowledged"));
        load.progress(4_000);
        let acknowledged = load.end();
        assert_all_there(&node, &acknowledged);
        node.kill();
        drop(foreign);
        assert_all_there(&Node::start(&data, 1, &settings), &acknowledged);
    });
}

#[test]
fn on_a_full_disk_the_deleted_records_of_active_segments_are_freed() {
    small_disk::with(96, |disk| {
        let data = disk.join("data");
        let settings = settings("millrace.disk.reserve.bytes=0");
        let node = Node::start(&data, 1, &settings);
        create(&node, "t", 2, &[("segment.bytes", "1073741824")]);
        write(&node, "t", 0, 4_000, 10_000);
        assert!(node.stop().success());
        let node = Node::start(&data, 1, &settings);
        let load = Load::start(&node.address, 4_000);
        load.progress(500);
        let foreign = [0, 1].map(|round| {
            let foreign = Foreign::fill(disk, &format!("foreign-{round}"));
            load.wait_for_rejection();
            foreign
        });
        let deleted = load.end();
        delete_records(&mut node.connect());
        eventually("the space is free", || {
            let space = rustix::fs::statvfs(disk).expect("a file system");
            (space.f_bavail * space.f_frsize > 20 << 20).then_some(())
        });
        node.kill();
        let node = Node::start(
            &data,
            1,
            &[&settings[..], &["log.retention.check.interval.ms=500"]].concat(),
        );
        let load = Load::start(&node.address, 1 + deleted.last().expect("some were acknowledged"));
        load.progress(500);
        assert_all_there(&node, &load.end());
        // New records in the freed segments would keep them.
        for partition in ["t-0", "t-1"] {
            let first = data.join(partition).join("00000000000000000000.log");
            eventually("the segment is deleted", || (!first.exists()).then_some(()));
        }
        drop(foreign);
    });
}

/// All of topic `t`.
fn delete_records(connection: &mut Connection) {
    let all = |index| DeleteRecordsPartition::default().with_partition_index(index).with_offset(-1);
    let topic = DeleteRecordsTopic::default()
        .with_name(TopicName(StrBytes::from_static_str("t")))
        .with_partitions([0, 1].map(all).to_vec());
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let response = connection.call(&request).expect("a response");
    for partition in &response.topics[0].partitions {
        assert_eq!(partition.error_code, ErrorCode::None.code());
    }
}

#[test]
fn a_node_on_a_full_disk_stops_cleanly_and_starts_again() {
    small_disk::with(64, |disk| {
        let data = disk.join("data");
        let settings = settings("millrace.disk.reserve.bytes=0");
        let node = Node::start(&data, 1, &settings);
        create(&node, "t", 2, &[]);
        let load = Load::start(&node.address, 0);
        load.progress(500);
        let foreign = Foreign::fill(disk, "foreign");
        load.wait_for_rejection();
        let acknowledged = load.end();
        assert!(node.stop().success());
        // The node may have released space, and a restart would release more by removing the
        // clean-shutdown marker.
        let _ = std::fs::remove_file(data.join(".kafka_cleanshutdown"));
        let rest = Foreign::fill(disk, "rest");
        assert!(Node::startup_error(&disk.join("new"), 1, &settings).contains("space"));
        let node = Node::start(&data, 1, &settings);
        assert_all_there(&node, &acknowledged);
        drop((foreign, rest));
    });
}
