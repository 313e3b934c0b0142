//! One slow or hung disk does not delay a replicated topic, and equally slow disks move nothing.

use super::{STEP_TIMEOUT, Trio, on_cluster};
use crate::batches::{of_size, send_once};
use crate::wire::Connection;
use millrace::node::NodeContext;
use runtime::sim::DiskFaults;
use runtime::time::{Instant, sleep, timeout};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const LARGE: usize = 300_000;
const SLOW_SYNC: Duration = Duration::from_millis(40);
/// Default clients must resume within this time.
const RESUME_MAX: Duration = Duration::from_secs(10);

impl Trio {
    pub(super) fn context(&self, index: usize) -> Arc<NodeContext> {
        self.contexts.borrow()[index].clone().expect("it was started")
    }

    pub(super) fn set_disk(&self, index: usize, change: impl FnOnce(&mut DiskFaults)) {
        self.nodes[index].with_disk(|disk| change(disk.faults_mut()));
    }

    fn set_sync_time(&self, index: usize, time: Duration) {
        self.set_disk(index, |disk| disk.sync = time..time + time / 4);
    }

    fn is_stalled(&self, index: usize) -> bool {
        self.context(index).metrics.shards[0].disk_stalled.get() > 0
    }

    fn extents(&self, index: usize) -> u64 {
        self.context(index).metrics.shards.iter().map(|it| it.produce_extents.get()).sum()
    }

    /// The leader of the settled cluster, and a connection to it.
    pub(super) async fn connect_to_leader(self: &Rc<Self>) -> (usize, Connection) {
        self.settle().await;
        let _probes = self.produce_everywhere();
        let leader = self.next_leader(None).await;
        (leader, Connection::open(self.address(leader)).await.unwrap())
    }
}

/// The error code of one batch; `None` if the connection was closed.
async fn send(connection: &mut Connection, bytes: usize) -> Option<i16> {
    let sent = send_once(connection, &("t".to_owned(), 0), of_size(bytes)).await;
    sent.ok().map(|(code, _)| code)
}

/// The longest of `count` acknowledgements, which are requested `pause` apart.
async fn longest(
    connection: &mut Connection,
    bytes: usize,
    count: u32,
    pause: Duration,
) -> Duration {
    let mut longest = Duration::ZERO;
    for _ in 0..count {
        let began = Instant::now();
        assert_eq!(send(connection, bytes).await, Some(0));
        longest = longest.max(began.elapsed());
        sleep(pause).await;
    }
    longest
}

/// Waits for `condition`, at most until `limit` after `began`.
pub(super) async fn within(
    limit: Duration,
    began: Instant,
    what: &str,
    condition: impl Fn() -> bool,
) {
    while !condition() {
        assert!(began.elapsed() < limit, "not within {limit:?}: {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

#[test]
fn small_batches_do_not_wait_for_a_slow_leader() {
    on_cluster(1, "", async |trio| {
        let (leader, mut connection) = trio.connect_to_leader().await;
        trio.set_sync_time(leader, SLOW_SYNC);
        let longest = longest(&mut connection, 256, 200, Duration::ZERO).await;
        assert!(longest < SLOW_SYNC / 4, "{longest:?}");
    });
}

#[test]
fn large_batches_bypass_a_slow_leader_until_its_disk_is_fast_again() {
    const PAUSE: Duration = Duration::from_millis(400);
    on_cluster(1, "", async |trio| {
        let (leader, mut connection) = trio.connect_to_leader().await;
        longest(&mut connection, LARGE, 5, PAUSE).await;
        assert!(trio.extents(leader) > 0);
        trio.set_sync_time(leader, SLOW_SYNC);
        longest(&mut connection, LARGE, 3, PAUSE).await;
        let slow = longest(&mut connection, LARGE, 40, PAUSE).await;
        assert!(slow < SLOW_SYNC / 2, "{slow:?}");
        trio.set_disk(leader, |disk| *disk = DiskFaults::default());
        let before = trio.extents(leader);
        longest(&mut connection, LARGE, 30, PAUSE).await;
        assert!(trio.extents(leader) > before);
    });
}

#[test]
fn large_batches_bypass_a_leader_with_fast_syncs_and_little_bandwidth() {
    const PAUSE: Duration = Duration::from_millis(400);
    on_cluster(1, "", async |trio| {
        let (leader, mut connection) = trio.connect_to_leader().await;
        longest(&mut connection, LARGE, 5, PAUSE).await;
        trio.set_disk(leader, |disk| disk.bytes_per_second = Some(5_000_000));
        longest(&mut connection, LARGE, 3, PAUSE).await;
        let slow = longest(&mut connection, LARGE, 20, PAUSE).await;
        assert!(slow < SLOW_SYNC / 2, "{slow:?}");
    });
}

#[test]
fn a_disk_that_hangs_beside_an_idle_wal_is_noticed_unless_the_idle_peers_hang_too() {
    for hung_nodes in [1, 3] {
        on_cluster(1, "", async move |trio| {
            super::busy::create_on(&trio, "sole", 1, "standard", &[0]).await;
            let mut connection = Connection::open(trio.address(0)).await.unwrap();
            let at = ("sole".to_owned(), 0);
            assert_eq!(send_once(&mut connection, &at, of_size(LARGE)).await.unwrap().0, 0);
            sleep(STEP_TIMEOUT).await;
            (0..hung_nodes).for_each(|index| trio.set_disk(index, |disk| disk.hung = Some("*")));
            let _ = timeout(RESUME_MAX, send_once(&mut connection, &at, of_size(LARGE))).await;
            assert_eq!(trio.is_stalled(0), hung_nodes == 1);
        });
    }
}

#[test]
fn equally_slow_disks_keep_writing_extents() {
    on_cluster(1, "", async |trio| {
        let (leader, mut connection) = trio.connect_to_leader().await;
        longest(&mut connection, LARGE, 5, Duration::from_millis(400)).await;
        (0..3).for_each(|index| trio.set_sync_time(index, SLOW_SYNC));
        let before = trio.extents(leader);
        longest(&mut connection, LARGE, 20, Duration::ZERO).await;
        assert_eq!(trio.extents(leader) - before, 20);
    });
}

#[test]
fn a_leader_whose_disk_hangs_withdraws_and_returns_with_its_disk() {
    for seed in 1..=3 {
        on_cluster(seed, "", async |trio| {
            let (sick, mut connection) = trio.connect_to_leader().await;
            let healthy = trio.context((sick + 1) % 3);
            let image = || healthy.metrics.image().unwrap();
            let id = trio.context(sick).node_id();
            trio.set_disk(sick, |disk| disk.hung = Some("*"));
            let began = Instant::now();
            assert_eq!(send(&mut connection, 256).await, Some(0), "the followers commit it");

            let leads = || image().groups.values().any(|group| group.leader == Some(id));
            let has_left = || !leads() && image().controller.is_some_and(|node| node != id);
            within(RESUME_MAX / 2, began, "it gives up leadership", has_left).await;
            within(RESUME_MAX, began, "it is not ready", || trio.is_stalled(sick)).await;
            assert_eq!(send(&mut connection, 256).await, None, "its clients are released");
            let _producers = trio.produce_everywhere();
            trio.next_leader(Some(sick)).await;
            within(STEP_TIMEOUT, began, "it is fenced", || image().is_fenced(id)).await;

            trio.set_disk(sick, |disk| disk.hung = None);
            let is_back = || !trio.is_stalled(sick) && image().is_live(id);
            within(RESUME_MAX, Instant::now(), "it returns", is_back).await;
            trio.settle().await;
        });
    }
}

#[test]
fn a_producer_that_waits_for_hung_segment_files_is_released() {
    on_cluster(1, "millrace.extent.min.bytes=0\nmillrace.tail.cache.bytes=1048576", async |trio| {
        let (sick, mut connection) = trio.connect_to_leader().await;
        trio.set_disk(sick, |disk| disk.hung = Some("*.log"));
        while timeout(RESUME_MAX, send(&mut connection, LARGE)).await.unwrap() == Some(0) {}
        let _producers = trio.produce_everywhere();
        timeout(Duration::from_secs(1), trio.next_leader(Some(sick))).await.unwrap();
    });
}

#[test]
fn one_long_sync_moves_no_leadership() {
    on_cluster(1, "", async |trio| {
        let (leader, mut connection) = trio.connect_to_leader().await;
        let elections = trio.elections();
        for _ in 0..5 {
            trio.set_disk(leader, |disk| disk.hung = Some("*"));
            longest(&mut connection, 256, 15, Duration::from_millis(95)).await;
            trio.set_disk(leader, |disk| disk.hung = None);
            longest(&mut connection, 256, 20, Duration::from_millis(100)).await;
        }
        assert_eq!(trio.elections(), elections);
    });
}

#[test]
fn disks_that_are_all_slow_or_all_hung_move_no_leadership() {
    on_cluster(1, "", async |trio| {
        let (leader, _) = trio.connect_to_leader().await;
        let (elections, _producer) = (trio.elections(), trio.produce(leader, SLOW_SYNC));
        for sync_ms in [300, 600, 1_000, 3_000, 8_000, 30_000, 1] {
            (0..3).for_each(|index| trio.set_sync_time(index, Duration::from_millis(sync_ms)));
            for _ in 0..160 {
                sleep(Duration::from_millis(250)).await;
                assert!(!(0..3).any(|index| trio.is_stalled(index)), "at {sync_ms} ms");
                assert_eq!(trio.elections(), elections, "at {sync_ms} ms");
            }
        }
    });
}

#[test]
fn a_withdrawn_node_returns_once_its_disk_is_no_slower_than_the_others() {
    on_cluster(1, "", async |trio| {
        let (leader, _) = trio.connect_to_leader().await;
        let (sick, _producer) = ((leader + 1) % 3, trio.produce(leader, SLOW_SYNC));
        (0..3).for_each(|index| trio.set_sync_time(index, Duration::from_millis(700)));
        trio.set_disk(sick, |disk| disk.hung = Some("*"));
        within(STEP_TIMEOUT, Instant::now(), "it withdraws", || trio.is_stalled(sick)).await;
        trio.set_disk(sick, |disk| disk.hung = None);
        within(RESUME_MAX, Instant::now(), "it returns", || !trio.is_stalled(sick)).await;
    });
}
