//! What survives `kill -9`: records acknowledged with `memory` durability, and a follower whose
//! last WAL write is corrupt.

use std::path::Path;

use client::Connection;

use crate::node::cluster::{Cluster, NODES};
use crate::node::records::create;
use crate::node::requests::{BY_NAME_MAX, batch, fetch, produce};
use crate::node::{Node, eventually};

const MEMORY: [(&str, &str); 2] = [("millrace.durability", "memory"), ("retention.ms", "-1")];

/// The high watermark of partition 0 on this replica, if it serves the partition.
fn end_offset(mut connection: Connection) -> Option<i64> {
    let request = fetch("t", 0..1).with_max_bytes(1);
    let response = connection.call_up_to(&request, BY_NAME_MAX).ok()?;
    let partition = &response.responses.first()?.partitions[0];
    (partition.error_code == 0).then_some(partition.high_watermark)
}

/// Writes `count` batches, one at a time; returns how many were acknowledged. The first is large,
/// so that the last ones are acknowledged while the disk is busy.
fn write(connection: &mut Connection, count: usize) -> i64 {
    let sizes = [900_000].into_iter().chain([100].repeat(count - 1));
    sizes.filter(|bytes| produce(connection, "t", [0], &batch(*bytes, None)) == [0]).count() as i64
}

#[test]
fn memory_durability_survives_a_kill_of_a_single_node() {
    let data = tempfile::tempdir().unwrap();
    let mut acknowledged = 0;
    for round in 0..10 {
        let node = Node::start(data.path(), 1, &[]);
        if round == 0 {
            create(&node, "t", 1, &MEMORY);
        }
        assert_eq!(end_offset(node.connect()), Some(acknowledged), "round {round}");
        acknowledged += write(&mut node.connect(), 1 + round);
        node.kill();
    }
    assert_eq!(acknowledged, 55);
}

#[test]
fn memory_durability_survives_a_kill_of_the_leader_while_followers_pause_in_turn() {
    let mut cluster = Cluster::start();
    cluster.create_configured("t", 1, 3, &MEMORY);
    let mut acknowledged = 0;
    for round in 0..2 {
        cluster.wait_in_sync("t");
        let leader = cluster.leader("t", 0);
        let (lagging, holder) = ((leader + 1) % NODES, (leader + 2) % NODES);
        let mut connection = cluster.connect(leader);
        cluster.pause(lagging);
        acknowledged += write(&mut connection, 3 + round);
        cluster.kill(leader);
        // Killed too: what a paused process finds in its sockets would hide a loss.
        cluster.kill(lagging);
        cluster.pause(holder);
        let starting = [leader, lagging].map(|node| cluster.spawn(node, &cluster.home(node)));
        for (node, child) in [leader, lagging].into_iter().zip(starting) {
            cluster.running[node] = Some(child);
        }
        for node in [leader, lagging] {
            cluster.running[node] =
                cluster.running[node].take().map(crate::node::cluster::wait_ready);
        }
        eventually("the two restarted nodes have every acknowledged record", || {
            end_offset(cluster.connect(leader)).filter(|end| *end >= acknowledged)
        });
        cluster.resume(holder);
    }
    assert!(acknowledged > 0);
}

/// Makes the frame with `marker` the corrupt last write of its stream, without a staged copy.
fn corrupt_last_write(data: &Path, marker: &[u8]) {
    for stream in ["wal-0", "wal-1"].map(|name| data.join(".millrace").join(name)) {
        let path = stream.join("00000000000000000001.wal");
        let mut bytes = std::fs::read(&path).expect("the first WAL file");
        if let Some(at) = bytes.windows(marker.len()).position(|part| part == marker) {
            bytes[at..].fill(0);
            std::fs::write(&path, bytes).expect("it is writable");
            for staged in ["staged-0", "staged-1"] {
                std::fs::write(stream.join(staged), []).expect("it is writable");
            }
            return;
        }
    }
    panic!("no frame has the marker");
}

#[test]
fn a_follower_with_a_corrupt_last_write_recovers_while_its_group_is_idle() {
    let mut cluster = Cluster::start_with(|_| "millrace.checkpoint.interval.ms=600000\n".into());
    cluster.create_configured("t", 1, 3, &[("retention.ms", "-1"), ("min.insync.replicas", "3")]);
    let leader = eventually("all three replicas have the record", || {
        let leader = cluster.leader("t", 0);
        let codes = produce(&mut cluster.connect(leader), "t", [0], &batch(500, None));
        (codes == [0]).then_some(leader)
    });
    let end = eventually("the end is known", || end_offset(cluster.connect(leader)));
    let follower = (leader + 1) % NODES;
    cluster.kill(follower);
    corrupt_last_write(&cluster.home(follower).join("data"), &[b'v'; 500]);
    cluster.restart(follower);
    eventually("the follower serves the record again", || {
        end_offset(cluster.connect(follower)).filter(|found| *found == end)
    });
}
