//! A replica that is cut off notices it, although its group is idle.

use crate::node::*;

/// Twice the longest election timeout.
const TICKS_MAX: usize = 40;

fn leaderless(cluster: &Cluster) -> Vec<bool> {
    cluster.nodes.iter().map(|node| node.shard.is_leaderless(GROUP)).collect()
}

fn run(cluster: &mut Cluster, check: impl Fn(Vec<bool>)) {
    for _ in 0..TICKS_MAX {
        cluster.tick();
        cluster.settle();
        check(leaderless(cluster));
    }
}

#[test]
fn a_leader_or_follower_that_is_cut_off_is_leaderless_until_it_returns() {
    for cut in [0, 1] {
        let mut cluster = Cluster::new(3, 1);
        cluster.elect(1);
        run(&mut cluster, |now| assert_eq!(now, [false; 3]));
        cluster.cut[cut] = true;
        run(&mut cluster, |now| assert!(!now[2] && !now[1 - cut], "a failover is too short"));
        assert!(leaderless(&cluster)[cut]);
        cluster.cut[cut] = false;
        run(&mut cluster, |_| ());
        assert_eq!(leaderless(&cluster), [false; 3]);
    }
}
