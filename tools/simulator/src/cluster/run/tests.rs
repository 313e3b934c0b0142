//! Scripted scenarios on a simulated cluster.

use super::{form, form_planned};
use crate::batches::of_size;
use crate::cluster::client::Client;
use crate::cluster::extent_faults::{self, Scenario};
use crate::cluster::lost_transactions::{self, Case};
use crate::cluster::partition_view::PartitionView;
use crate::cluster::plan::{Plan, Topic};
use crate::cluster::produce::{Producer, repeat_last};
use crate::cluster::{Cluster, Feature, Features, bulk, reassign, voters};
use protocol::messages::{BrokerId, MetadataRequest};
use runtime::sim::{Crash, DiskOperation, FaultRule, World};
use runtime::time::{sleep, timeout};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

#[test]
fn a_node_that_waits_for_a_majority_stops_on_request() {
    for seed in 1..6 {
        let world = World::with_seed(seed);
        let (cluster, _) = form(&world, Features::default());
        let alone = cluster.clone();
        cluster.world.run(async move {
            alone.start(0);
            sleep(Duration::from_secs(10)).await;
            assert!(alone.nodes[0].is_running() && !alone.is_ready(0), "seed {seed}");
            alone.nodes[0].stop();
            let ended = timeout(Duration::from_secs(10), alone.nodes[0].ended()).await;
            assert!(ended.is_ok(), "seed {seed}");
        });
        assert_eq!(cluster.take_exit_error(0), None, "seed {seed}");
        raft_group::observer::observe(None);
    }
}
/// The nodes that lead partitions, according to `node`; `None` if a partition has no leader.
async fn leaders(client: &mut Client, node: usize) -> Option<BTreeSet<usize>> {
    let response =
        client.send_request(node, &MetadataRequest::default().with_topics(None)).await.ok()?;
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    partitions.map(|at| usize::try_from(at.leader_id.0 - 1).ok()).collect()
}

/// Cuts the link between a partition leader and the metadata leader; returns once other nodes lead.
async fn cut_off_a_leader(cluster: Rc<Cluster>) {
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    let mut client = Client::new(&cluster);
    client.create_topic("t", Topic { partitions: 6, replication: 3 }).await.unwrap();
    let (controller, leader) = loop {
        let quorum = voters::describe(&mut client, 0).await;
        let controller = quorum.map_or(0, |quorum| quorum.leader_id.0 as usize - 1);
        let leaders = leaders(&mut client, controller).await.unwrap_or_default();
        if let Some(other) = leaders.into_iter().find(|leader| *leader != controller) {
            break (controller, other);
        }
    };
    cluster.world.cut(&cluster.nodes[controller], &cluster.nodes[leader]);
    while leaders(&mut client, controller).await.is_none_or(|all| all.contains(&leader)) {
        sleep(Duration::from_millis(50)).await;
    }
}

/// Slows down a leader's disk and keeps writing; returns once other nodes lead.
async fn slow_down_a_leader(cluster: Rc<Cluster>) {
    const PARTITIONS: i32 = 6;
    if cluster.plan.all_in_sync() {
        return; // every leader would wait for the slowest disk
    }
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    let mut client = Client::new(&cluster);
    client.create_topic("t", Topic { partitions: PARTITIONS, replication: 3 }).await.unwrap();
    let leader = loop {
        let leaders = leaders(&mut client, 0).await.unwrap_or_default();
        if let Some(leader) = leaders.into_iter().next_back() {
            break leader;
        }
    };
    cluster.nodes[leader].with_disk(|disk| {
        disk.faults_mut().stall = 1.0;
        disk.faults_mut().stall_time = Duration::from_millis(700);
    });
    let other = (leader + 1) % cluster.nodes.len();
    let mut producer = Producer::idempotent(&cluster).await;
    while leaders(&mut client, other).await.is_none_or(|all| all.contains(&leader)) {
        for index in 0..PARTITIONS {
            producer.write(&("t".to_owned(), index)).await;
        }
    }
}

/// Asserts that a scenario ends within a minute for several seeds.
fn assert_ends<F: Future<Output = ()> + 'static>(scenario: fn(Rc<Cluster>) -> F) {
    for seed in 1..6 {
        let world = World::with_seed(seed);
        let (cluster, _) = form(&world, Features::default());
        let run = cluster.clone();
        let ended = cluster
            .world
            .run(async move { timeout(Duration::from_secs(60), scenario(run)).await.is_ok() });
        assert!(ended, "seed {seed}");
        raft_group::observer::observe(None);
    }
}

#[test]
fn a_leader_that_is_fenced_for_one_broken_connection_is_replaced() {
    assert_ends(cut_off_a_leader);
}

#[test]
fn a_leader_with_the_slowest_disk_is_replaced() {
    assert_ends(slow_down_a_leader);
}

/// Waits until `node` reports exactly these replicas of `t-0` as offline.
async fn wait_offline(client: &mut Client, node: usize, replicas: &[usize]) {
    let at = ("t".to_owned(), 0);
    loop {
        if let Some(mut view) = PartitionView::from_node(client, node, &at).await {
            view.offline.sort_unstable();
            if view.offline == replicas {
                return;
            }
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Node 0 rebuilds a replica while node 2 is fenced. Returns whether node 2 soon learns of that.
async fn rebuild_while_a_node_is_fenced(cluster: Rc<Cluster>) -> bool {
    (0..3).for_each(|index| cluster.start(index));
    let (mut client, at) = (Client::new(&cluster), ("t".to_owned(), 0));
    let topic = Topic { partitions: 1, replication: 3 };
    client.create_configured(&at.0, topic, Vec::new()).await.unwrap();
    let (path, error) = ("/t-0/".to_owned(), std::io::ErrorKind::PermissionDenied);
    let rule = FaultRule { path, operation: DiskOperation::Write, error, times: 1 };
    cluster.nodes[0].with_disk(|disk| disk.faults_mut().permanent.push(rule));
    bulk::write_batch(&mut client, &at, &of_size(100)).await;
    wait_offline(&mut client, 2, &[0]).await;

    cluster.nodes[2].pause();
    wait_offline(&mut client, 0, &[0, 2]).await;
    cluster.nodes[0].with_disk(|disk| disk.faults_mut().permanent.clear());
    wait_offline(&mut client, 0, &[2]).await;
    cluster.nodes[2].resume();
    wait_offline(&mut client, 0, &[]).await;
    timeout(Duration::from_secs(2), wait_offline(&mut client, 2, &[])).await.is_ok()
}

#[test]
fn a_node_that_was_fenced_learns_which_replicas_came_online_meanwhile() {
    let world = World::with_seed(1);
    let plan = Plan::draw(&world, Features::default());
    let plan = Plan { nodes: 3, voters: 3, loss: 0.0, checkpoint_ms: 200, ..plan };
    let scenario = rebuild_while_a_node_is_fenced(form_planned(&world, plan).0);
    let has_learned = world.run(async { timeout(Duration::from_secs(300), scenario).await.ok() });
    raft_group::observer::observe(None);
    assert_eq!(has_learned, Some(true));
}

/// Writes a batch on node 0, reassigns its partition to node 1, and resends the batch there. Each
/// node has run for longer than the retry window, and started with its clock off by `offsets_ms`.
async fn retry_after_a_copy(cluster: Rc<Cluster>, offsets_ms: [i64; 2]) {
    const RETRY_WINDOW: Duration = Duration::from_secs(600);
    /// Several times `log.retention.check.interval.ms`, at which producers expire.
    const EXPIRY_CHECKS: Duration = Duration::from_secs(10);
    for (node, offset_ms) in cluster.nodes.iter().zip(offsets_ms) {
        node.set_clock(offset_ms, 0);
    }
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    sleep(RETRY_WINDOW + EXPIRY_CHECKS).await;
    cluster.nodes.iter().for_each(|node| node.set_clock(0, 0));
    let (mut client, at) = (Client::new(&cluster), ("t".to_owned(), 0));
    client.create_topic(&at.0, Topic { partitions: 1, replication: 1 }).await.unwrap();
    reassign_to(&mut client, &at, 0).await;
    let mut producer = Producer::idempotent(&cluster).await;
    assert!(producer.write(&at).await);
    producer.ends();
    reassign_to(&mut client, &at, 1).await;
    sleep(EXPIRY_CHECKS).await;
    repeat_last(&cluster).await;
}

async fn reassign_to(client: &mut Client, at: &(String, i32), node: usize) {
    while PartitionView::from_leader(client, at).await.replicas != [node] {
        reassign::send_request(client, at, Some(vec![BrokerId(node as i32 + 1)])).await;
        sleep(Duration::from_secs(5)).await;
    }
}

#[test]
fn a_retry_is_stored_once_after_a_copy_between_nodes_that_started_with_different_clocks() {
    const TWO_DAYS_MS: i64 = 2 * 86_400_000;
    for offsets_ms in [[-TWO_DAYS_MS, 0], [0, TWO_DAYS_MS]] {
        let world = World::with_seed(1);
        let (cluster, _) = form(&world, Features::default());
        let scenario = retry_after_a_copy(cluster.clone(), offsets_ms);
        let ended = cluster.world.run(async { timeout(Duration::from_secs(900), scenario).await });
        raft_group::observer::observe(None);
        assert!(ended.is_ok(), "clocks {offsets_ms:?}");
        assert_eq!(cluster.violations.take(), Vec::<String>::new(), "clocks {offsets_ms:?}");
    }
}

/// Cancels a request that has been sent, and sends another one to the same node.
async fn cancel_a_request(cluster: Rc<Cluster>) {
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    let (mut client, request) = (Client::new(&cluster), MetadataRequest::default());
    while client.send_request(0, &request).await.is_err() {
        sleep(Duration::from_millis(50)).await;
    }
    assert!(timeout(Duration::from_nanos(1), client.send_request(0, &request)).await.is_err());
    while client.send_request(0, &request).await.is_err() {
        sleep(Duration::from_millis(50)).await;
    }
}

#[test]
fn a_client_does_not_take_the_response_to_a_cancelled_request_for_the_next_one() {
    assert_ends(cancel_a_request);
}

/// Runs a scenario; returns whether a node crashed at the disk change that it names.
fn survives(seed: u64, scenario: Scenario) -> bool {
    let world = World::with_seed(seed);
    let (cluster, _) = form(&world, Features::of(&[Feature::ExtentFaults]));
    let result = cluster.world.run(extent_faults::run(cluster.clone(), scenario));
    raft_group::observer::observe(None);
    (0..cluster.nodes.len()).for_each(|index| cluster.check_last_exit(index));
    assert_eq!((result, cluster.violations.take()), (Ok(()), Vec::new()), "{seed}: {scenario:?}");
    cluster.marks.borrow().contains_key("a node crashed while it wrote extents")
}

#[test]
fn a_crash_anywhere_in_writing_the_extents_of_three_replicas_loses_no_acknowledged_batch() {
    for (of_leader, crash, takes_all) in [
        (true, Crash::PowerCut, true),
        (false, Crash::PowerCut, true),
        (true, Crash::Kill, false),
        (false, Crash::Kill, false),
    ] {
        let crashes = |nth| survives(nth, Scenario::Crash { of_leader, nth, crash, takes_all });
        let operations = (1..200).find(|nth| !crashes(*nth)).expect("the writes end");
        assert!(operations > 4, "only {operations} operations");
    }
}

#[test]
fn extents_that_a_new_leader_replaces_leave_no_trace_wherever_their_node_crashes() {
    (1..=12).for_each(|nth| _ = survives(nth, Scenario::Replaced { nth }));
}

#[test]
fn a_replica_that_lost_extents_elects_no_leader_without_them() {
    (1..=4).for_each(|seed| _ = survives(seed, Scenario::Lost { is_file_missing: seed % 2 == 0 }));
}

#[test]
fn the_extents_of_a_deleted_topic_do_not_hold_up_their_groups() {
    (1..=3).for_each(|seed| _ = survives(seed, Scenario::Deleted));
}

#[test]
fn followers_commit_large_batches_while_the_disk_of_their_leader_stalls() {
    (1..=3).for_each(|seed| _ = survives(seed, Scenario::Stalled));
}

/// Runs each case with both protocols, on several seeds whose plans have the nodes for it.
fn assert_settles(cases: &[Case]) {
    const SEEDS_PER_CASE: usize = 3;
    let wanted = (lost_transactions::NODES, lost_transactions::VOTERS);
    let mut seeds = (1..).filter(|seed| {
        let plan = Plan::draw(&World::with_seed(*seed), Features::default());
        (plan.nodes, plan.voters) == wanted
    });
    for (case, bumps_epoch) in cases.iter().flat_map(|case| [(*case, false), (*case, true)]) {
        for seed in seeds.by_ref().take(SEEDS_PER_CASE) {
            let world = World::with_seed(seed);
            let (cluster, _) = form(&world, Features::default());
            let result =
                cluster.world.run(lost_transactions::run(cluster.clone(), case, bumps_epoch));
            raft_group::observer::observe(None);
            (0..cluster.nodes.len()).for_each(|index| cluster.check_last_exit(index));
            let found = (result, cluster.violations.take());
            assert_eq!(found, (Ok(()), Vec::new()), "{seed}: {case:?}, bumps epoch: {bumps_epoch}");
        }
    }
}

#[test]
fn a_transaction_in_doubt_follows_its_coordinator_where_the_marker_is_lost() {
    assert_settles(&[Case::CommitMarker, Case::AbortMarker, Case::RetriedMarker]);
}

#[test]
fn a_transaction_in_doubt_that_may_have_lost_records_cannot_commit() {
    assert_settles(&[Case::SomeRecords, Case::AllRecords]);
}

#[test]
fn a_transaction_in_doubt_follows_its_markers_where_the_coordinator_is_stale() {
    assert_settles(&[Case::Decision, Case::LaterTransaction]);
}

#[test]
fn a_transaction_in_doubt_that_its_coordinator_has_forgotten_is_aborted() {
    assert_settles(&[Case::Epochs, Case::Coordinator]);
}

#[test]
fn a_transaction_in_doubt_is_settled_while_its_other_partitions_are_offline() {
    assert_settles(&[Case::DecisionWhileOffline, Case::ReturningPartition]);
}

#[test]
fn a_transaction_in_doubt_stays_open_for_a_coordinator_that_returns() {
    assert_settles(&[Case::ReturningCoordinator]);
}
