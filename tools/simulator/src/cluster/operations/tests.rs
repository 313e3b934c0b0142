//! Single operations while a node is away.

use std::panic::UnwindSafe;
use std::time::Duration;

use protocol::messages::BrokerId;
use runtime::Mutant;
use runtime::sim::World;
use runtime::time::{Instant, sleep};

use super::MACHINES;
use super::checks::{check_all, wait_for_health};
use super::fleet::Fleet;
use crate::cluster::client::Client;
use crate::cluster::lost_replicas::{operator, reinstall};
use crate::cluster::plan::Plan;
use crate::cluster::run::form_planned;
use crate::cluster::{Feature, Features, TopicPartition, planned_work, reassign, single_records};
use crate::failover::mutants::assert_caught;

const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
/// Longer than a session, and than a preferred leader waits for its groups.
const SETTLED: Duration = Duration::from_secs(15);

/// Removes the observer of a run's Raft groups, also after a panic.
struct RemoveObserver;

impl Drop for RemoveObserver {
    fn drop(&mut self) {
        raft_group::observer::observe(None);
    }
}

/// Runs a scenario on three voters and a broker, in the racks 0, 1, 2 and 0.
fn check(
    properties: &'static str,
    scenario: impl AsyncFn(&mut Fleet) -> Result<(), String> + Copy + UnwindSafe + 'static,
) {
    for seed in 1..=3 {
        let world = World::with_seed(seed);
        let drawn = Plan::draw(&world, Features::of(&[Feature::Operations]));
        let (cluster, _) =
            form_planned(&world, Plan { voters: 3, loss: 0.0, segment_bytes: 1 << 20, ..drawn });
        let _observer = RemoveObserver;
        let run = cluster.clone();
        let finished = world.run(async move {
            let racks = (0..MACHINES as u64).map(|node| Some(node % 3)).collect();
            let mut fleet = Fleet::start(&run, 4, racks, properties).await?;
            scenario(&mut fleet).await?;
            fleet.start_all(4);
            check_all(&mut fleet).await
        });
        assert_eq!(cluster.verdict(finished).failure, None, "seed {seed}");
    }
}

/// A partition with records on these nodes.
async fn partition_on(fleet: &mut Fleet, nodes: &[usize]) -> Result<TopicPartition, String> {
    let at = fleet.create_topic(1, nodes.len()).await?;
    sleep(SETTLED).await;
    assert!(fleet.reassign(&at, nodes).await);
    fleet.wait_for_replicas(&at, nodes).await?;
    sleep(SETTLED).await;
    Ok(at)
}

#[test]
fn a_node_that_stops_cleanly_is_fenced_when_it_exits() {
    check("", async |fleet| {
        for node in 0..4 {
            fleet.stop(node, true).await;
            let leader = fleet.metadata_leader().await;
            // The first look is before a session could have ended, and the second after heartbeats.
            for _ in 0..2 {
                let listed = Client::with_bootstrap(&fleet.cluster, vec![leader]).metadata().await;
                assert!(listed.brokers.iter().all(|it| it.node_id.0 != node as i32 + 1));
                sleep(Duration::from_secs(1)).await;
            }
            fleet.start_node(node);
            wait_for_health(fleet).await?;
        }
        Ok(())
    });
}

#[test]
fn a_node_that_is_removed_while_it_stops_exits_without_an_error() {
    check("", async |fleet| {
        let cluster = fleet.cluster.clone();
        let node = &cluster.nodes[3];
        node.stop();
        while cluster.is_ready(3) {
            sleep(Duration::from_micros(10)).await;
        }
        node.pause();

        fleet.remove_for_good(3).await?;
        node.resume();
        fleet.within("the stop", node.ended()).await?;
        assert_eq!(cluster.take_exit_error(3), None);

        reinstall::wipe(&cluster, 3);
        Ok(())
    });
}

#[test]
fn a_topic_that_is_created_while_a_rack_restarts_gets_a_replica_there() {
    check("", async |fleet| {
        fleet.stop(2, true).await;
        fleet.create_topic(4, 3).await?;
        sleep(SETTLED).await;
        let view = fleet.view().await;
        assert!(view.values().all(|it| it.all.contains(&1) && it.all.contains(&2)), "{view:?}");
        assert!(view.values().all(|it| it.leader.is_some()), "{view:?}");
        Ok(())
    });
}

fn move_beside_an_absent_replica() {
    check("", async |fleet| {
        let at = partition_on(fleet, &[0, 1, 2]).await?;
        fleet.stop(2, false).await;
        sleep(SETTLED).await;
        assert!(fleet.reassign(&at, &[1, 2, 3]).await);
        fleet.wait_for_replicas(&at, &[1, 2, 3]).await?;

        // The returning replica and one other are the only majority.
        fleet.stop(1, true).await;
        fleet.start_node(2);
        let written = fleet.acknowledged.of(&at).len();
        fleet.wait_for("a write", async || fleet.acknowledged.of(&at).len() > written + 5).await
    });
}

#[test]
fn a_move_ends_while_a_replica_that_stays_is_away() {
    move_beside_an_absent_replica();
}

fn return_to_a_reinstalled_leader() {
    check("", async |fleet| {
        sleep(SETTLED).await;
        fleet.stop(3, true).await;
        fleet.lose(2).await?;
        fleet.start_node(2);
        let votes = async || operator::voters(&mut fleet.client()).await.contains(&2);
        fleet.wait_for("the return of the vote", votes).await?;

        while let leader @ (0 | 1) = fleet.metadata_leader().await {
            fleet.stop(leader, false).await;
            fleet.metadata_leader().await;
            fleet.start_node(leader);
            sleep(SETTLED).await;
        }
        Ok(())
    });
}

#[test]
fn a_node_that_was_away_during_a_reinstall_follows_the_reinstalled_leader() {
    return_to_a_reinstalled_leader();
}

#[test]
fn the_mutants_of_absent_nodes_are_caught() {
    assert_caught(Mutant::LaggingReplicaNotCopied, "", move_beside_an_absent_replica);
    assert_caught(
        Mutant::StaleDirectoryKept,
        "the wait for health",
        return_to_a_reinstalled_leader,
    );
}

#[test]
fn reordered_replicas_keep_their_leader_without_automatic_rebalancing() {
    check("auto.leader.rebalance.enable=false\n", async |fleet| {
        let at = partition_on(fleet, &[0, 1, 2]).await?;
        let leader = fleet.view().await[&at].leader;
        for order in [[1, 2, 0], [2, 0, 1], [0, 1, 2]] {
            assert!(fleet.reassign(&at, &order).await);
            fleet.wait_for_replicas(&at, &order).await?;
            sleep(SETTLED).await;
            assert_eq!(fleet.view().await[&at].leader, leader, "{order:?}");
        }

        // As Millrace's commands ask. Groups of these orders exist, with the other leader.
        for order in [[1, 2, 0], [2, 0, 1]] {
            let mut request =
                reassign::request(&at, Some(order.map(|it| BrokerId(it as i32 + 1)).into()));
            protocol::balancing::set_shards(&mut request, &[]);
            fleet.client().send_to_any(&request).await;
            fleet.wait_for_replicas(&at, &order).await?;
            sleep(SETTLED).await;
            assert_eq!(fleet.view().await[&at].leader, Some(order[0]));
        }
        Ok(())
    });
}

#[test]
fn one_throttled_move_gets_the_whole_rate_of_its_node() {
    const RATE: u64 = 200_000;
    const SECONDS: u64 = 20;
    check("", async |fleet| {
        fleet.stop(3, true).await;
        fleet.cluster.start_shards(3, 4, |text| text + "broker.rack=r0\n");
        wait_for_health(fleet).await?;
        let at = partition_on(fleet, &[0]).await?;
        fleet.producers.clear();

        let mut client = fleet.client();
        let value = [0; 8_000];
        let mut bytes =
            fleet.acknowledged.of(&at).len() as u64 * fleet.cluster.plan.value_bytes / 2;
        while bytes < RATE * SECONDS {
            single_records::write(&mut client, &at, b"key", Some(&value)).await;
            bytes += value.len() as u64;
        }
        let rate = RATE.to_string();
        let rate = [("follower.replication.throttled.rate", rate.as_str())];
        planned_work::alter(&mut client, BROKER_RESOURCE, "4", &rate).await;
        let replicas = [("follower.replication.throttled.replicas", "*")];
        planned_work::alter(&mut client, TOPIC_RESOURCE, &at.0, &replicas).await;

        let began = Instant::now();
        assert!(fleet.reassign(&at, &[3]).await);
        fleet.wait_for_replicas(&at, &[3]).await?;
        let seconds = began.elapsed().as_secs();
        assert!(
            (SECONDS * 3 / 4..SECONDS * 3 / 2).contains(&seconds),
            "{seconds} simulated seconds"
        );
        Ok(())
    });
}
