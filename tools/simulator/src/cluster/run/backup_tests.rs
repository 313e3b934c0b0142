//! Restore points and deleted topics, while nodes, the network and the store fail.

use std::rc::Rc;
use std::time::Duration;

use protocol::messages::DeleteTopicsRequest;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::store::{DELETED, OPERATION, PURGE};
use runtime::sim::World;
use runtime::task::{Class, spawn};
use runtime::time::{sleep, timeout, wall_clock_ms};

use super::form;
use crate::cluster::client::Client;
use crate::cluster::plan::Topic;
use crate::cluster::tiered::{self, backup, group_offsets, points, restore};
use crate::cluster::{
    Cluster, Feature, Features, bulk, faults, liveness, processor, share, transactions,
};
use crate::shared::{RETRY_PAUSE, topic_name};

const BROKER_RESOURCE: i8 = 4;
const RETENTION_KEY: &str = "millrace.backup.deleted.retention.ms";
const CHECK_INTERVAL: Duration = Duration::from_millis(700);

/// Runs a scenario on a cluster that backs up all its topics.
fn with_backups(seed: u64, scenario: impl AsyncFnOnce(Rc<Cluster>) + 'static) -> Rc<Cluster> {
    let features = Features::of(&[Feature::Tiered, Feature::Backup, Feature::Transactions]);
    let world = World::with_seed(seed);
    let (cluster, _) = form(&world, features);
    let run = cluster.clone();
    let script = async move {
        (0..run.nodes.len()).for_each(|index| run.start(index));
        for (name, topic) in run.plan.all_topics() {
            Client::new(&run).create_topic(&name, topic).await.unwrap();
        }
        scenario(run).await;
    };
    let bounded = async { timeout(Duration::from_secs(1_200), script).await };
    assert!(cluster.world.run(bounded).is_ok(), "seed {seed}: {}", cluster.last_missing.take());
    raft_group::observer::observe(None);
    assert_eq!(cluster.violations.borrow().first(), None, "seed {seed}");
    cluster
}

async fn run_faults(cluster: &Rc<Cluster>) {
    let store = spawn(Class::Latency, tiered::disturb(cluster.clone()));
    faults::inject_faults(cluster).await;
    faults::heal(cluster).await;
    liveness::wait_for_leaders(cluster).await.unwrap();
    cluster.quiet.set(true);
    store.await;
}

async fn process(cluster: Rc<Cluster>, id: &str) {
    let input = transactions::any_partition(&cluster);
    while !cluster.quiet.get() {
        processor::run_instance(cluster.clone(), id.to_owned(), input.clone()).await;
        sleep(RETRY_PAUSE).await;
    }
}

async fn keep_restoring(cluster: Rc<Cluster>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let until_ms = wall_clock_ms() - cluster.below(10_000) as i64;
        group_offsets::check(&cluster, (cluster.below(2) == 0).then_some(until_ms));
    }
}

#[test]
fn no_restore_skips_work_and_none_repeats_any_after_a_complete_backup() {
    let mut marks = Vec::new();
    for seed in 1..=8 {
        let cluster = with_backups(seed, async move |cluster| {
            let jobs = transactions::TRANSACTIONAL_IDS
                .map(|id| spawn(Class::Latency, process(cluster.clone(), id)));
            let _restores = spawn(Class::Latency, keep_restoring(cluster.clone()));
            while cluster.commits.borrow().steps.len() < 10 {
                sleep(CHECK_INTERVAL).await;
            }
            run_faults(&cluster).await;
            for job in jobs {
                job.await;
            }
            transactions::wait_until_ended(&cluster).await.unwrap();
            let partitions = cluster.partitions.borrow().clone();
            for at in &partitions {
                backup::upload(&mut Client::new(&cluster), at, true).await;
            }
            assert_eq!(group_offsets::check(&cluster, None), Some(0), "seed {seed}");
        });
        marks.extend(cluster.marks.take().into_keys());
    }
    assert!(marks.contains(&group_offsets::KEPT) && marks.contains(&group_offsets::REWOUND));
}

#[test]
fn a_listed_restore_point_gives_exactly_its_records_and_offsets() {
    let features =
        [Feature::Tiered, Feature::Backup, Feature::RestorePoints, Feature::Transactions];
    let mut marks = Vec::new();
    for seed in 1..=4 {
        let verdict = super::run_with(seed, Features::of(&features));
        assert_eq!(verdict.failure, None, "seed {seed}");
        marks.extend(verdict.marks.into_keys());
    }
    assert!(marks.contains(&points::COMPARED) && marks.contains(&points::UNDELETED));
}

/// The deleted topics of the newest manifest whose first record can be restored.
fn restorable(cluster: &Cluster) -> Vec<String> {
    let archive = restore::open(&cluster.store.state().objects).unwrap();
    let (offsets, mut names) = (archive.offsets().unwrap().0, Vec::new());
    for deleted in archive.manifests.newest.as_ref().unwrap().deleted.values() {
        let partition = &archive.partitions(&deleted.topic, &offsets).unwrap()[0];
        if restore::read(&archive, partition, None).unwrap().committed.covers(0) {
            names.push(deleted.topic.name.clone());
        }
    }
    names.sort();
    names
}

async fn delete(cluster: Rc<Cluster>, name: &str) {
    let topic = DeleteTopicState::default().with_name(Some(topic_name(name)));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5_000);
    let done = [0, protocol::ErrorCode::UnknownTopicOrPartition.code()];
    loop {
        sleep(Duration::from_millis(cluster.below(8_000))).await;
        let node = cluster.below(cluster.nodes.len() as u64) as usize;
        let response = Client::new(&cluster).send_request(node, &request).await;
        if response.is_ok_and(|it| done.contains(&it.responses[0].error_code)) {
            return;
        }
    }
}

#[test]
fn a_deleted_topic_outlives_faults_until_it_is_purged_or_expires() {
    // The first is tiered.
    const NAMES: [&str; 2] = ["churn", "gone"];
    for seed in 1..=6 {
        with_backups(seed, async move |cluster| {
            let client = &mut Client::new(&cluster);
            let mut batch = record::BatchBuilder::new();
            batch.push(wall_clock_ms(), None, Some(b"v"), &[]).unwrap();
            let batch = bytes::Bytes::copy_from_slice(batch.finish().unwrap());
            for name in NAMES {
                client.create_topic(name, Topic { partitions: 1, replication: 1 }).await.unwrap();
                bulk::write_batch(client, &(name.to_owned(), 0), &batch).await;
                backup::upload(client, &(name.to_owned(), 0), true).await;
            }
            share::configure(client, BROKER_RESOURCE, "", (RETENTION_KEY, "86400000"))
                .await
                .unwrap();
            let deletions = NAMES.map(|name| spawn(Class::Latency, delete(cluster.clone(), name)));
            run_faults(&cluster).await;
            for deletion in deletions {
                deletion.await;
            }
            // Longer than the nodes remember a deletion.
            sleep(Duration::from_secs(40)).await;
            assert_eq!(restorable(&cluster), NAMES, "seed {seed}");
            while !backup::on_steward(client, &[(OPERATION, PURGE), (DELETED, NAMES[0])]).await {
                sleep(RETRY_PAUSE).await;
            }
            assert_eq!(restorable(&cluster), NAMES[1..], "seed {seed}");
            share::configure(client, BROKER_RESOURCE, "", (RETENTION_KEY, "60000")).await.unwrap();
            while !restorable(&cluster).is_empty() {
                sleep(CHECK_INTERVAL).await;
            }
            tiered::check(&cluster).await.unwrap();
        });
    }
}
