//! Scripted maintenance, and leaders that are pinned in a cluster over three distant racks.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use protocol::{ErrorCode, leadership as keys};
use runtime::sim::World;
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep, timeout};

use super::form;
use crate::cluster::client::Client;
use crate::cluster::plan::{Plan, Topic};
use crate::cluster::planned_work::{
    LEADER_RACKS, alter, describe, set_maintenance, wait_handed_over,
};
use crate::cluster::produce::{Producer, produce};
use crate::cluster::{Cluster, Features, faults, liveness, voters};
use crate::shared::RETRY_PAUSE;

const TOPIC_RESOURCE: i8 = 2;
const BETWEEN_RACKS: Duration = Duration::from_millis(40);
/// Longer than a preferred leader waits for its groups.
const SETTLED: Duration = Duration::from_secs(15);

/// Runs a scenario on the first seeds whose plans fit, and checks that no record is lost.
fn check<F: Future<Output = ()> + 'static>(
    fits: fn(&Plan) -> bool,
    scenario: fn(Rc<Cluster>) -> F,
) {
    let mut runs = 0;
    for seed in 1.. {
        let world = World::with_seed(seed);
        let (cluster, _) = form(&world, Features::default());
        // A lost segment can cause an election, and the scenarios account for every leader.
        if cluster.plan.loss == 0.0 && fits(&cluster.plan) {
            let run = cluster.clone();
            let finished = cluster.world.run(async move {
                let ended = timeout(Duration::from_secs(600), scenario(run.clone())).await;
                ended.map_err(|_| format!("timed out: {}", run.last_missing.take()))?;
                liveness::wait_for_leaders(&run).await?;
                liveness::read_everything(&run).await
            });
            assert_eq!(cluster.verdict(finished).failure, None, "seed {seed}");
            runs += 1;
        }
        raft_group::observer::observe(None);
        if runs == 3 {
            return;
        }
    }
}

/// Starts all nodes, and creates topics of six partitions with these pins.
async fn start(cluster: &Rc<Cluster>, topics: &[(&str, &str)]) -> Client {
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    let mut client = Client::new(cluster);
    cluster.partitions.take();
    liveness::wait_for_leaders(cluster).await.unwrap();
    let has_maintenance = |version: &String| version.parse().is_ok_and(|it: u8| it >= 9);
    while !describe(&mut client, "", keys::FORMAT_VERSION).await.iter().any(has_maintenance) {
        sleep(RETRY_PAUSE).await;
    }
    for (name, racks) in topics {
        create(&mut client, name, 3, racks).await;
    }
    sleep(SETTLED).await;
    client
}

async fn create(client: &mut Client, name: &str, replication: i16, racks: &str) {
    let configs = vec![(LEADER_RACKS, racks.to_owned())];
    client.create_configured(name, Topic { partitions: 6, replication }, configs).await.unwrap();
    client.cluster.partitions.borrow_mut().extend((0..6).map(|index| (name.to_owned(), index)));
}

/// The leader id, -1 for none, and the leader epoch of each partition of a topic.
async fn leaders(client: &mut Client, topic: &str) -> Vec<(i32, i32)> {
    let topics = client.metadata().await.topics.into_iter();
    let topics = topics.filter(|it| it.name.as_ref().is_some_and(|name| name.as_str() == topic));
    topics.flat_map(|it| it.partitions).map(|it| (it.leader_id.0, it.leader_epoch)).collect()
}

/// Waits until the nodes that lead a topic, by index, satisfy `is_wanted`. Returns how long it took.
async fn wait_led(
    client: &mut Client,
    topic: &str,
    is_wanted: impl Fn(&BTreeSet<usize>) -> bool,
) -> Duration {
    let began = Instant::now();
    loop {
        let found = leaders(client, topic).await;
        let nodes: Option<BTreeSet<usize>> =
            found.iter().map(|it| usize::try_from(it.0 - 1).ok()).collect();
        if nodes.is_some_and(|nodes| !nodes.is_empty() && is_wanted(&nodes)) {
            return began.elapsed();
        }
        client.cluster.last_missing.replace(format!("{topic} is led by {found:?}"));
        sleep(RETRY_PAUSE).await;
    }
}

async fn metadata_leader(client: &mut Client) -> usize {
    loop {
        match voters::describe(client, 0).await {
            Ok(quorum) => return quorum.leader_id.0 as usize - 1,
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

/// Keeps writing to all partitions until the run is quiet.
async fn write_throughout(cluster: Rc<Cluster>) {
    while !cluster.quiet.get() {
        produce(cluster.clone()).await;
        sleep(Duration::from_secs(2)).await;
    }
}

async fn maintain_the_metadata_leader(cluster: Rc<Cluster>) {
    let mut client = start(&cluster, &[("t", "")]).await;
    let writer = spawn(Class::Latency, write_throughout(cluster.clone()));
    let (node, began) = (metadata_leader(&mut client).await, Instant::now());
    assert_eq!(set_maintenance(&mut client, node, true).await, ErrorCode::None);
    wait_led(&mut client, "t", |nodes| !nodes.contains(&node)).await;
    wait_handed_over(&mut client, node).await;
    assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
    assert_ne!(metadata_leader(&mut client).await, node);
    for (name, replication) in [("single", 1), ("new", 3)] {
        create(&mut client, name, replication, "").await;
        assert!(
            leaders(&mut client, name).await.iter().all(|it| it.0 != node as i32 + 1),
            "{name}"
        );
    }
    faults::end_for_a_while(&cluster, node).await;
    cluster.world.power_cut_all();
    faults::heal(&cluster).await;
    sleep(2 * SETTLED).await;
    for name in ["t", "single", "new"] {
        assert!(
            leaders(&mut client, name).await.iter().all(|it| it.0 != node as i32 + 1),
            "{name}"
        );
    }
    assert_ne!(metadata_leader(&mut client).await, node);
    assert_eq!(set_maintenance(&mut client, node, false).await, ErrorCode::None);
    wait_led(&mut client, "new", |nodes| nodes.contains(&node)).await;
    cluster.quiet.set(true);
    writer.await;
}

#[test]
fn leadership_leaves_a_node_in_maintenance_and_stays_away_across_restarts() {
    check(|plan| plan.nodes <= 5, maintain_the_metadata_leader);
}

async fn race_for_maintenance(cluster: Rc<Cluster>) {
    let mut client = start(&cluster, &[("t", "")]).await;
    for round in 0..6 {
        let nodes = [round % 3, (round + 1) % 3];
        let operators = nodes.map(|node| {
            let mut client = Client::with_bootstrap(&cluster, vec![(node + round / 3) % 3]);
            spawn(Class::Latency, async move {
                loop {
                    match set_maintenance(&mut client, node, true).await {
                        error if error.is_retriable() => sleep(RETRY_PAUSE).await,
                        outcome => return outcome,
                    }
                }
            })
        });
        let mut outcomes = Vec::new();
        for operator in operators {
            outcomes.push(operator.await);
        }
        outcomes.sort_by_key(|outcome| outcome.code());
        assert_eq!(outcomes, [ErrorCode::None, ErrorCode::PolicyViolation]);
        for node in nodes {
            while set_maintenance(&mut client, node, false).await != ErrorCode::None {}
        }
        sleep(SETTLED).await;
    }
}

#[test]
fn of_two_operators_at_once_one_gets_its_node_into_maintenance() {
    check(|plan| plan.nodes == 3, race_for_maintenance);
}

/// Node 0 is in maintenance, node 1 misses a record, and node 2 dies.
async fn leave_one_complete_log(cluster: Rc<Cluster>) {
    let mut client = start(&cluster, &[("t", "")]).await;
    assert_eq!(set_maintenance(&mut client, 0, true).await, ErrorCode::None);
    cluster.nodes[1].kill();
    wait_led(&mut client, "t", |nodes| *nodes == [2].into()).await;
    let mut producer = Producer::idempotent(&cluster).await;
    for index in 0..6 {
        assert!(producer.write(&("t".to_owned(), index)).await);
    }
    cluster.nodes[2].kill();
    cluster.start(1);
    wait_led(&mut client, "t", |nodes| *nodes == [1].into()).await;
    assert!(producer.write(&("t".to_owned(), 0)).await);
    producer.ends();
    faults::heal(&cluster).await;
}

#[test]
fn a_node_in_maintenance_leads_until_another_has_its_records() {
    check(|plan| plan.nodes == 3 && !plan.all_in_sync(), leave_one_complete_log);
}

/// Node `index` is in rack `r{index % 3}`.
async fn lose_the_pinned_rack(cluster: Rc<Cluster>) {
    let nodes = || cluster.nodes.iter().enumerate();
    for (one, a) in nodes() {
        let elsewhere = nodes().filter(|(other, _)| other % 3 != one % 3);
        elsewhere.for_each(|(_, b)| cluster.world.set_distance(a, b, BETWEEN_RACKS));
    }
    let (first, second) = (BTreeSet::from([2, 5]), BTreeSet::from([1, 4]));
    let mut client = start(&cluster, &[("free", ""), ("late", ""), ("born", "r2,r1")]).await;
    let writer = spawn(Class::Latency, write_throughout(cluster.clone()));
    assert!(wait_led(&mut client, "born", |nodes| *nodes == first).await < BETWEEN_RACKS);

    let undisturbed = leaders(&mut client, "free").await;
    let pinned = alter(&mut client, TOPIC_RESOURCE, "late", &[(LEADER_RACKS, "r2,r1")]).await;
    assert_eq!(pinned, ErrorCode::None);
    assert!(wait_led(&mut client, "late", |nodes| nodes.is_subset(&first)).await < SETTLED);
    sleep(SETTLED).await;
    assert_eq!(leaders(&mut client, "free").await, undisturbed);

    for is_power_cut in [true, false] {
        for node in &first {
            match is_power_cut {
                true => cluster.nodes[*node].power_cut(),
                false => faults::isolate(&cluster, *node),
            }
        }
        let mut survivor = Client::with_bootstrap(&cluster, vec![0]);
        for topic in ["born", "late"] {
            let took = wait_led(&mut survivor, topic, |nodes| nodes.is_subset(&second)).await;
            assert!(took < Duration::from_secs(10), "{took:?}");
        }
        faults::heal(&cluster).await;
        for topic in ["born", "late"] {
            let took = wait_led(&mut survivor, topic, |nodes| nodes.is_subset(&first)).await;
            assert!(took < 2 * SETTLED, "{took:?}");
        }
        sleep(SETTLED).await;
    }

    assert_eq!(set_maintenance(&mut client, 2, true).await, ErrorCode::None);
    wait_handed_over(&mut client, 2).await;
    let took = wait_led(&mut client, "born", |nodes| nodes.iter().all(|it| [1, 4, 5].contains(it)));
    assert!(took.await < Duration::from_secs(1), "the second rack takes over directly");
    assert_eq!(set_maintenance(&mut client, 2, false).await, ErrorCode::None);

    faults::inject_faults(&cluster).await;
    faults::heal(&cluster).await;
    for topic in ["born", "late"] {
        wait_led(&mut client, topic, |nodes| nodes.is_subset(&first)).await;
    }
    cluster.quiet.set(true);
    writer.await;
}

#[test]
fn pinned_leaders_follow_the_order_of_three_racks_that_are_40_ms_apart() {
    check(|plan| plan.nodes == 6 && plan.racks && plan.rounds > 0, lose_the_pinned_rack);
}
