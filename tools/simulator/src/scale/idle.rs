//! What three idle nodes cost per virtual second. `--nocapture` prints the counts.

use super::*;

const COUNTED_SECONDS: u64 = 4;
/// The rounds of periodic tasks take 20, the watchdog 10, and the drive's probe most of the rest.
const TIMER_WAKEUPS_PER_NODE_MAX: u64 = 60;
/// For each of its two peers: ten Raft heartbeats, which carry the responses, and two heartbeats on
/// the connection that the peer has opened.
const MESSAGES_PER_SHARD_MAX: u64 = 25;
/// The metadata group, sessions, announcements and probes.
const MESSAGES_PER_CLUSTER_MAX: u64 = 120;

#[derive(Debug)]
struct PerSecond {
    timer_wakeups: u64,
    messages: u64,
}

async fn count_idle(world: &World) -> PerSecond {
    // Tasks of the startup poll for a while.
    sleep(5 * SETTLE_TIME).await;

    let timer_wakeups = world.timer_wakeups();
    let messages = world.traffic().writes;
    sleep(Duration::from_secs(COUNTED_SECONDS)).await;
    PerSecond {
        timer_wakeups: (world.timer_wakeups() - timer_wakeups) / COUNTED_SECONDS,
        messages: (world.traffic().writes - messages) / COUNTED_SECONDS,
    }
}

#[test]
fn idle_shards_share_their_timers_and_send_one_message_per_heartbeat() {
    for shards in [1, 4, 32] {
        let cluster = Cluster::new(1, Size { nodes: 3, shards, partitions: 192, direct: false });
        let (empty, replicated) = cluster.world.clone().run(async move {
            cluster.form().await.unwrap();
            let empty = count_idle(&cluster.world).await;

            cluster.create_topics().await.unwrap();
            cluster
                .wait_until("all groups have leaders", || cluster.has_leaders(None))
                .await
                .unwrap();
            (empty, count_idle(&cluster.world).await)
        });
        println!("{shards} shards: without topics {empty:?}, with 192 partitions {replicated:?}");

        assert!(empty.timer_wakeups <= 3 * TIMER_WAKEUPS_PER_NODE_MAX);
        assert!(replicated.timer_wakeups <= 3 * TIMER_WAKEUPS_PER_NODE_MAX);
        assert!(empty.messages <= MESSAGES_PER_CLUSTER_MAX);
        let of_shards = 3 * u64::from(shards) * MESSAGES_PER_SHARD_MAX;
        assert!(replicated.messages <= MESSAGES_PER_CLUSTER_MAX + of_shards);
    }
}
