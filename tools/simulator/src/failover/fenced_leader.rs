//! A leader that is cut off from the metadata leader keeps writing until a follower can take over.

use super::busy::create_on;
use super::sick_disks::within;
use super::{RETRY_PAUSE, STEP_TIMEOUT, on_nodes};
use runtime::time::{Instant, sleep};
use std::time::Duration;

/// Half of the pause that a failed leadership transfer causes.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Fences a leader and one follower, which still commit together. Only the other follower can ask
/// for the leadership, and it lags by more than an election timeout.
#[test]
fn a_follower_on_a_slow_link_pauses_no_writes_and_takes_over_once_it_has_caught_up() {
    on_nodes(1, &["a", "b", "c", "d", "e"], "", async move |trio| {
        let image = |at: usize| trio.context(at).metrics.image().unwrap();
        let controller = image(0).controller.unwrap().0 as usize;
        let replicas @ [leader, fenced, lagging] = [3, 4, (controller + 1) % 3];
        create_on(&trio, "t", 1, "standard", &replicas.map(|node| node as i32)).await;
        trio.settle().await;
        let _producers = replicas.map(|node| trio.produce(node, RETRY_PAUSE));
        assert_eq!(trio.next_leader(None).await, leader);

        let set_distance =
            |one_way| trio.world.set_distance(&trio.nodes[leader], &trio.nodes[lagging], one_way);
        set_distance(Duration::from_millis(400));
        sleep(Duration::from_secs(5)).await;
        for node in [leader, fenced] {
            trio.world.cut(&trio.nodes[node], &trio.nodes[controller]);
        }
        let (began, mut paused) = (Instant::now(), Duration::ZERO);
        while began.elapsed() < 2 * STEP_TIMEOUT {
            let before = Instant::now();
            assert_eq!(trio.next_leader(None).await, leader);
            paused += Some(before.elapsed()).filter(|it| *it > PAUSE_MAX).unwrap_or_default();
        }
        assert!(image(lagging).is_fenced(image(leader).node));
        assert_eq!(paused, Duration::ZERO);

        set_distance(Duration::from_micros(50));
        let leads = || {
            let image = image(lagging);
            image.placement(image.topic("t").unwrap(), 0).unwrap().leader == Some(image.node)
        };
        within(STEP_TIMEOUT, Instant::now(), "it takes over", leads).await;
        // `min.insync.replicas` needs one of the fenced replicas.
        trio.world.heal_all();
        assert_eq!(trio.next_leader(Some(leader)).await, lagging);
    });
}
