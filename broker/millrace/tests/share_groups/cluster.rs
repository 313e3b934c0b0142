//! A share group on three nodes, whose partition leader dies.

use protocol::ErrorCode;

use super::consumer::*;
use crate::node::cluster::{Cluster, NODES};
use crate::node::eventually;
use crate::node::requests::{batch, delete_records, produce};

#[test]
fn the_next_leader_delivers_only_what_was_not_settled() {
    let mut cluster = Cluster::start_with(|_| {
        "offsets.topic.num.partitions=1\nshare.coordinator.state.topic.num.partitions=1".to_owned()
    });
    cluster.create("t", 1);
    cluster.create_configured("dlq.t", 1, 3, &[("errors.deadletterqueue.group.enable", "true")]);
    let leader = cluster.leader("t", 0);
    configure(&mut cluster.connect(leader), "share.auto.offset.reset", "earliest");
    configure(&mut cluster.connect(leader), "errors.deadletterqueue.topic.name", "dlq.t");
    for _ in 0..10 {
        assert_eq!(produce(&mut cluster.connect(leader), "t", [0], &batch(1, None)), [0]);
    }
    heartbeat(&mut [0, 1, 2].map(|node| cluster.connect(node)), 0);
    let mut a = Consumer::new(cluster.connect(leader), "a");
    assert_eq!(a.acquire(), [(0, 9, 1)]);
    assert_eq!(a.acknowledge(&[(0, 2, ACCEPT), (5, 7, ACCEPT), (8, 8, REJECT)]), ErrorCode::None);

    let follower = (leader + 1) % NODES;
    let redirected = Consumer::new(cluster.connect(follower), "b").poll(0);
    assert_eq!(redirected.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(redirected.current_leader.leader_id, leader as i32 + 1);

    cluster.kill(leader);
    let mut b = Consumer::new(cluster.connect(cluster.leader("t", 0)), "b");
    assert_eq!(b.acquire(), [(3, 4, 1), (9, 9, 1)]);
    let letters = dead_letters(&mut cluster.client(), 1);
    assert_eq!(headers(&letters[0]), "t 0 8 g 1 Offset rejected by client.");
    assert_eq!(letters[0].value, None);
    let survivors = (0..NODES).filter(|node| *node != leader);
    for node in survivors.clone() {
        eventually("the lag", || {
            (position(&mut cluster.connect(node)) == Some((3, 3))).then_some(())
        });
    }
    // The coordinator learns of a deletion only from a later fetch.
    let leader = cluster.leader("t", 0);
    delete_records(&mut cluster.connect(leader), "t", [0], 9, 5_000);
    for node in survivors {
        eventually("a lag of 1", || position(&mut cluster.connect(node)).filter(|it| it.1 == 1));
    }
}
