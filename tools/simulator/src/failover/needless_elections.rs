//! Neither lost segments nor stopping nodes keep leadership moving.

use super::mutants::assert_caught;
use super::{LATENCY, RESUME_MAX, Trio, on_cluster};
use runtime::Mutant;
use runtime::sim::NodeHandle;
use runtime::time::sleep;
use std::time::Duration;

const NEEDLESS: &str = "needless elections";

/// Loses a heartbeat or its response in each direction, which blocks the connection for 200 ms.
async fn stall(trio: &Trio, directions: &[(usize, usize)]) {
    for (from, to) in directions {
        trio.world.cut_one_way(&trio.nodes[*from], &trio.nodes[*to]);
    }
    sleep(Duration::from_millis(25)).await;
    trio.world.heal_all();
    sleep(Duration::from_millis(500)).await;
}

fn lose_segments() {
    on_cluster(1, LATENCY, async |trio| {
        let producers = trio.produce_everywhere();
        trio.settle().await;
        let (leader, elections) = (trio.next_leader(None).await, trio.elections());
        for round in 0..30 {
            stall(&trio, &[(round % 3, (round + 1 + round % 2) % 3)]).await;
        }
        assert_eq!((trio.next_leader(None).await, trio.elections()), (leader, elections));

        let [one, other] = [1, 2].map(|step| (leader + step) % 3);
        stall(&trio, &[(leader, one), (leader, other)]).await;
        stall(&trio, &[(one, leader), (other, leader)]).await;
        stall(&trio, &[(leader, one), (other, leader)]).await;
        assert_eq!(trio.elections(), elections, "{NEEDLESS}");

        drop(producers);
        sleep(Duration::from_secs(32)).await;
        let _producers = trio.produce_everywhere();
        assert!(trio.fail_over(true).await <= RESUME_MAX, "the short timeout does not return");
    });
}

#[test]
fn with_the_latency_tuning_retransmissions_cause_no_election() {
    lose_segments();
    assert_caught(Mutant::StallsKeepShortTimeout, NEEDLESS, lose_segments);
}

fn stop_all_nodes() {
    on_cluster(1, "", async |trio| {
        trio.create_topic("led-by-every-shard", 12).await;
        sleep(Duration::from_secs(1)).await;
        trio.settle().await;
        // Each group has had one election.
        let groups = trio.elections();
        trio.nodes.iter().for_each(NodeHandle::stop);
        for node in &trio.nodes {
            node.ended().await;
        }
        // Each node may try both others.
        let elections = trio.elections() - groups;
        assert!(
            (1..=6 * groups).contains(&elections),
            "{NEEDLESS}: {elections} in {groups} groups"
        );
    });
}

#[test]
fn nodes_that_stop_together_do_not_keep_passing_leadership_to_each_other() {
    stop_all_nodes();
    assert_caught(Mutant::StopRepeatsTransferee, NEEDLESS, stop_all_nodes);
}
