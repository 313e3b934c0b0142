//! A wrong clock deletes nothing, and a cut between two running nodes moves their leadership.

use super::sick_disks::within;
use super::{STEP_TIMEOUT, Trio, on_cluster};
use runtime::time::{Instant, sleep};
use std::time::Duration;

const MONTH_MS: i64 = 30 * 86_400_000;
/// Many checks of retention lie between a jump and the next comparison of clocks.
const RETENTION: &str = "log.retention.check.interval.ms=100\nmillrace.checkpoint.interval.ms=200";
const WATCH_TIME: Duration = Duration::from_secs(25);

impl Trio {
    /// The nodes that have a warning of this kind.
    fn warning(&self, kind: &str) -> Vec<usize> {
        let warns = |at: &usize| self.context(*at).warnings.list().iter().any(|it| it.kind == kind);
        (0..3).filter(warns).collect()
    }

    fn has_deleted(&self) -> bool {
        (0..3).any(|at| {
            self.context(at).metrics.shards.iter().any(|it| it.segments_deleted.get() > 0)
        })
    }
}

async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    within(STEP_TIMEOUT, Instant::now(), what, condition).await;
}

#[test]
fn a_leader_whose_clock_jumps_ahead_deletes_nothing_until_the_majority_agrees() {
    on_cluster(1, RETENTION, async |trio| {
        let (leader, _) = trio.connect_to_leader().await;
        sleep(WATCH_TIME).await;
        trio.nodes[leader].set_clock(MONTH_MS, 0);
        sleep(WATCH_TIME).await;
        assert_eq!((trio.warning("clock-skew"), trio.has_deleted()), (vec![leader], false));
        trio.nodes.iter().for_each(|node| node.set_clock(MONTH_MS, 0));
        wait_until("the records expire", || trio.has_deleted()).await;
        wait_until("the warning ends", || trio.warning("clock-skew").is_empty()).await;
    });
}

#[test]
fn both_ends_of_a_cut_leave_the_leadership_to_the_third_node() {
    for seed in 1..=4 {
        on_cluster(seed, "", async |trio| {
            trio.settle().await;
            let third = trio.context(0).metrics.image().unwrap().controller.unwrap().0 as usize;
            let ends = Vec::from_iter((0..3).filter(|at| *at != third));
            trio.world.cut(&trio.nodes[ends[0]], &trio.nodes[ends[1]]);
            wait_until("both ends warn", || trio.warning("cut-connections") == ends).await;
            sleep(WATCH_TIME).await;
            assert_eq!(trio.connect_to_leader().await.0, third);
            trio.world.heal_all();
            wait_until("the warnings end", || trio.warning("cut-connections").is_empty()).await;
        });
    }
}

#[test]
fn a_node_that_loses_power_is_no_cut() {
    on_cluster(1, "", async |trio| {
        trio.settle().await;
        trio.nodes[2].power_cut();
        for _ in 0..100 {
            sleep(WATCH_TIME / 100).await;
            assert!(trio.warning("cut-connections").is_empty());
        }
    });
}
