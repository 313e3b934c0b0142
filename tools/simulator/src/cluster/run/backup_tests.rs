//! Restore points and deleted topics, while nodes, the network and the store fail.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use protocol::messages::DeleteTopicsRequest;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::store::{CATALOG, DELETED, OPERATION, PURGE, STEWARD};
use runtime::sim::World;
use runtime::task::{Class, spawn};
use runtime::time::{sleep, timeout, wall_clock_ms};

use super::form;
use crate::batches::send_once;
use crate::cluster::client::Client;
use crate::cluster::plan::Topic;
use crate::cluster::tiered::{self, backup, group_offsets, points, restore};
use crate::cluster::{
    Cluster, Feature, Features, TopicPartition, bulk, faults, liveness, processor, share,
    transactions,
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

/// Produces for ever, and collects the acknowledged offsets.
async fn keep_producing(cluster: Rc<Cluster>, at: TopicPartition, offsets: Rc<RefCell<Vec<i64>>>) {
    let mut client = Client::new(&cluster);
    loop {
        let mut batch = record::BatchBuilder::new();
        batch.push(wall_clock_ms(), None, Some(b"v"), &[]).unwrap();
        let batch = bytes::Bytes::copy_from_slice(batch.finish().unwrap());
        let leader = client.leader(&at).await;
        if let Ok(connection) = client.connection(leader).await
            && let Ok((0, offset)) = send_once(connection, &at, batch).await
        {
            offsets.borrow_mut().push(offset);
        } else {
            client.disconnect(leader);
            client.forget_leaders();
        }
        sleep(Duration::from_millis(cluster.below(200))).await;
    }
}

#[test]
fn a_deletion_under_load_uploads_every_acknowledged_record_or_reports_a_loss() {
    // The first is tiered.
    const NAMES: [&str; 2] = ["churn", "gone"];
    const WHOLE: &str = "a deletion under faults lost nothing";
    let mut marks = Vec::new();
    for seed in 1..=10 {
        let has_faults = seed > 2;
        let cluster = with_backups(seed, async move |cluster| {
            let client = &mut Client::new(&cluster);
            let retention = (RETENTION_KEY, "86400000");
            share::configure(client, BROKER_RESOURCE, "", retention).await.unwrap();
            let topic = Topic { partitions: 2, replication: cluster.nodes.len().min(3) as i16 };
            let (mut written, mut producers) = (Vec::new(), Vec::new());
            for name in NAMES {
                client.create_topic(name, topic).await.unwrap();
                for at in (0..topic.partitions).map(|index| (name.to_owned(), index)) {
                    let offsets = Rc::<RefCell<Vec<i64>>>::default();
                    let produce = keep_producing(cluster.clone(), at.clone(), offsets.clone());
                    producers.push(spawn(Class::Latency, produce));
                    while offsets.borrow().is_empty() {
                        sleep(RETRY_PAUSE).await;
                    }
                    backup::upload(client, &at, true).await;
                    written.push((at, offsets));
                }
            }
            let deletions = NAMES.map(|name| spawn(Class::Latency, delete(cluster.clone(), name)));
            if has_faults {
                run_faults(&cluster).await;
            }
            for deletion in deletions {
                deletion.await;
            }
            while restorable(&cluster) != NAMES {
                sleep(CHECK_INTERVAL).await;
            }
            drop(producers);
            // A new steward may have written the manifest before the losses.
            let catalogs = [(OPERATION, CATALOG), (STEWARD, "true")];
            while !backup::on_steward(client, &catalogs).await {
                sleep(RETRY_PAUSE).await;
            }
            let archive = restore::open(&cluster.store.state().objects).unwrap();
            let (ends, losses) = (archive.offsets().unwrap().0, archive.deletion_losses().unwrap());
            assert!(has_faults || losses.is_empty(), "seed {seed}: {losses:?}");
            let deleted = archive.manifests.newest.as_ref().unwrap().deleted.values();
            for topic in deleted.map(|it| &it.topic).filter(|it| !losses.contains_key(&it.id)) {
                let partitions = archive.partitions(topic, &ends).unwrap();
                for (at, offsets) in written.iter().filter(|(at, _)| at.0 == topic.name) {
                    let restored =
                        restore::read(&archive, &partitions[at.1 as usize], None).unwrap();
                    let lost =
                        offsets.take().into_iter().find(|it| !restored.committed.covers(*it));
                    assert_eq!(lost, None, "seed {seed}: {at:?}");
                }
                if has_faults {
                    cluster.mark(WHOLE);
                }
            }
            for name in NAMES {
                client.create_topic(name, topic).await.unwrap();
                client.leader(&(name.to_owned(), 0)).await;
            }
        });
        marks.extend(cluster.marks.take().into_keys());
    }
    assert!(marks.contains(&WHOLE));
}
