//! Scripted scenarios for `millrace-client`.

use super::form;
use crate::cluster::client::Client;
use crate::cluster::partition_view::PartitionView;
use crate::cluster::plan::{CLIENT_PORT, Topic};
use crate::cluster::{Cluster, Features, stored};
use crate::failover::mutants::assert_caught;
use crate::session_driver::SessionDriver;
use crate::shared::topic_name;
use millrace_client::{Options, Outcome, ProducerRecord, Start, TopicPartition};
use protocol::ErrorCode;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{BrokerId, FetchRequest};
use runtime::Mutant;
use runtime::sim::World;
use runtime::time::{Instant, sleep, timeout, wall_clock_ms};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(1);
const SCENARIO_TIMEOUT: Duration = Duration::from_secs(60);

/// A producer and a consumer of one partition. The nth record must get offset n.
struct Application {
    driver: SessionDriver,
    partition: TopicPartition,
    sent: i64,
    written: i64,
    read: i64,
}

fn value(nth: i64) -> Vec<u8> {
    format!("the record number {nth:04}").into_bytes()
}

impl Application {
    async fn connect(cluster: &Cluster, topic: &str) -> Application {
        let address = SocketAddr::new(cluster.nodes[0].ip(), CLIENT_PORT);
        let mut options = Options::new(address.to_string());
        // No timeout helps: only the suspicion of a silent leader does.
        options.request_timeout = 2 * SCENARIO_TIMEOUT;
        options.delivery_timeout = 2 * SCENARIO_TIMEOUT;
        let mut driver = SessionDriver::new(options).unwrap();
        let partition = driver.session.topic(topic).unwrap().partition(0);
        driver.session.consumer().assign(partition, Start::Earliest).unwrap();
        while driver.session.cluster().leader(partition).is_none() {
            driver.wait(Instant::now() + POLL_INTERVAL).await;
        }
        Application { driver, partition, sent: 0, written: 0, read: 0 }
    }

    /// Sends records, each in a batch of its own while the window has room.
    async fn send(&mut self, count: usize) {
        for _ in 0..count {
            let value = value(self.sent);
            let record = ProducerRecord::to(self.partition.topic).partition(0).value(&value);
            self.driver.session.producer(wall_clock_ms()).send(record).unwrap();
            self.sent += 1;
            self.poll().await;
        }
    }

    async fn poll(&mut self) {
        self.driver.wait(Instant::now() + POLL_INTERVAL).await;
        let (mut producer, mut consumer) = self.driver.session.split(0);
        while let Some(delivery) = producer.next_delivery() {
            let Outcome::Written { offset, .. } = delivery.outcome else { panic!("{delivery:?}") };
            assert_eq!(offset, Some(self.written));
            self.written += 1;
        }
        while let Some(record) = consumer.next_record().unwrap() {
            assert_eq!((record.offset, record.value), (self.read, Some(&value(self.read)[..])));
            self.read += 1;
        }
    }

    async fn settle(&mut self) {
        while (self.written, self.read) != (self.sent, self.sent) {
            self.poll().await;
        }
    }
}

/// The leader replicates three batches whose responses never arrive, and then stops without closing
/// a connection. It returns later, with further batches in its sockets.
async fn silence_a_leader(cluster: Rc<Cluster>) {
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    let (mut client, at) = (Client::new(&cluster), ("t".to_owned(), 0));
    let topic = Topic { partitions: 1, replication: 3 };
    client.create_configured(&at.0, topic, Vec::new()).await.unwrap();
    let mut application = Application::connect(&cluster, &at.0).await;
    application.send(3).await;
    application.settle().await;

    let view = PartitionView::from_leader(&mut client, &at).await;
    let leader = &cluster.nodes[view.leader.unwrap()];
    cluster.world.cut_one_way(leader, cluster.world.driver());
    application.send(3).await;
    let has_last = |node: &usize| stored::contains(&cluster.nodes[*node], &at, &value(5));
    while !view.replicas.iter().all(has_last) {
        application.poll().await;
    }
    assert_eq!(application.written, 3, "the client does not know that they are written");
    leader.pause();
    application.send(10).await;
    application.settle().await;

    cluster.world.heal_all();
    leader.resume();
    application.send(3).await;
    let has_last = |node: &usize| stored::contains(&cluster.nodes[*node], &at, &value(18));
    while !view.replicas.iter().all(has_last) {
        application.poll().await;
    }
    // A duplicate from the former leader would take this record's offset.
    application.send(1).await;
    application.settle().await;
}

/// Fetches from a follower as a consumer does that has read more from the leader, in the same epoch
/// or in a later one. A former leader gets such fetches when it restarts.
async fn fetch_ahead_of_a_follower(cluster: Rc<Cluster>) {
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    let (mut client, at) = (Client::new(&cluster), ("t".to_owned(), 0));
    let topic = Topic { partitions: 1, replication: 3 };
    client.create_configured(&at.0, topic, Vec::new()).await.unwrap();
    let mut application = Application::connect(&cluster, &at.0).await;
    application.send(3).await;
    application.settle().await;
    let view = PartitionView::from_leader(&mut client, &at).await;
    let follower = *view.replicas.iter().find(|node| Some(**node) != view.leader).unwrap();
    for last_fetched_epoch in [view.leader_epoch, view.leader_epoch + 1] {
        let partition = FetchPartition::default()
            .with_current_leader_epoch(-1)
            .with_fetch_offset(10)
            .with_last_fetched_epoch(last_fetched_epoch)
            .with_partition_max_bytes(1 << 20);
        let topic =
            FetchTopic::default().with_topic(topic_name(&at.0)).with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(100)
            .with_min_bytes(1)
            .with_session_epoch(-1)
            .with_topics(vec![topic]);
        let response = client.send_request(follower, &request).await.unwrap();
        let data = &response.responses[0].partitions[0];
        let found = (ErrorCode::from_code(data.error_code), data.diverging_epoch.end_offset);
        assert_eq!(found, (Some(ErrorCode::OffsetNotAvailable), -1));
    }
}

/// Appends conditionally. Each record holds its id and that of the record which must precede it.
struct Rival {
    application: Application,
    log: Vec<u64>,
    /// Its latest record, until one fails.
    last_sent: Option<u64>,
    outcomes: Vec<(u64, Outcome)>,
}

impl Rival {
    fn send(&mut self, id: u64) {
        let partition = self.application.partition;
        let mut producer = self.application.driver.session.producer(wall_clock_ms());
        if self.last_sent.is_none()
            && producer.expect_offset(partition, self.log.len() as i64).is_ok()
        {
            self.last_sent = Some(self.log.last().copied().unwrap_or(0));
        }
        let Some(previous) = self.last_sent else { return };
        let value = [id, previous].map(u64::to_be_bytes);
        let record = ProducerRecord::to(partition.topic).partition(0).value(value.as_flattened());
        self.last_sent = producer.send(record.token(id)).ok().map(|_| id);
    }

    /// Returns whether every record has its outcome.
    async fn poll(&mut self, wait: Duration) -> bool {
        self.application.driver.wait(Instant::now() + wait).await;
        let (mut producer, mut consumer) = self.application.driver.session.split(0);
        self.outcomes.extend(
            std::iter::from_fn(|| producer.next_delivery()).map(|it| (it.token, it.outcome)),
        );
        while let Some(record) = consumer.next_record().unwrap() {
            let value = record.value.unwrap();
            let [id, previous] =
                [0, 8].map(|at| u64::from_be_bytes(value[at..at + 8].try_into().unwrap()));
            assert_eq!(previous, self.log.last().copied().unwrap_or(0), "a condition is broken");
            self.log.push(id);
        }
        producer.is_idle()
    }
}

/// Two writers race while leaders freeze and lose their power.
async fn race_conditional_writers(cluster: Rc<Cluster>) {
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    let (mut client, at) = (Client::new(&cluster), ("t".to_owned(), 0));
    let configs = vec![("millrace.conditional.append", "required".to_owned())];
    let topic = Topic { partitions: 1, replication: 3 };
    // The config is rejected until the format version is finalized.
    while client.create_configured(&at.0, topic, configs.clone()).await.is_err() {
        sleep(100 * POLL_INTERVAL).await;
    }
    let (mut rivals, mut ids) = (Vec::new(), 1..);
    for _ in 0..2 {
        let application = Application::connect(&cluster, &at.0).await;
        rivals.push(Rival { application, log: Vec::new(), last_sent: None, outcomes: Vec::new() });
    }
    let mut race = async |rivals: &mut [Rival]| {
        let goal = rivals[0].log.len() + 50;
        while rivals[0].log.len() < goal {
            let rival = &mut rivals[cluster.below(2) as usize];
            if cluster.below(3) == 0 {
                rival.send(ids.next().unwrap());
            }
            rival.poll(Duration::from_micros(1 + cluster.below(4_000))).await;
        }
    };
    for is_power_cut in [true, false, true, false] {
        let leader = PartitionView::from_leader(&mut client, &at).await.leader.unwrap();
        race(&mut rivals).await;
        let node = &cluster.nodes[leader];
        if is_power_cut {
            node.power_cut()
        } else {
            node.pause()
        }
        race(&mut rivals).await;
        if is_power_cut { cluster.start(leader) } else { node.resume() }
    }
    for rival in &mut rivals {
        while !rival.poll(POLL_INTERVAL).await {}
        let partition = rival.application.partition;
        rival.application.driver.session.consumer().request_end(partition).unwrap();
        while !rival.application.driver.session.consumer().has_reached_end(partition).unwrap() {
            rival.poll(POLL_INTERVAL).await;
        }
        for (id, outcome) in &rival.outcomes {
            let found = rival.log.iter().position(|it| it == id).map(|it| it as i64);
            match outcome {
                Outcome::Written { offset, .. } => assert_eq!(found, *offset),
                Outcome::NotWritten(_) => assert_eq!(found, None),
                Outcome::Unknown(_) => {}
            }
        }
    }
}

pub(super) fn assert_ends<F: Future<Output = ()> + 'static>(scenario: fn(Rc<Cluster>) -> F) {
    for seed in 1..6 {
        let world = World::with_seed(seed);
        let (cluster, _) = form(&world, Features::default());
        let scenario = scenario(cluster.clone());
        let run = || cluster.world.run(async { timeout(SCENARIO_TIMEOUT, scenario).await });
        // The observer must not keep the world of a failed run alive until its thread ends.
        let ended = catch_unwind(AssertUnwindSafe(run));
        raft_group::observer::observe(None);
        let ended = ended.unwrap_or_else(|panic| resume_unwind(panic));
        assert!(ended.is_ok(), "seed {seed}");
        assert_eq!(cluster.violations.take(), Vec::<String>::new(), "seed {seed}");
    }
}

#[test]
fn a_polling_client_follows_the_failover_of_a_silent_leader_without_duplicates() {
    assert_ends(silence_a_leader);
}

#[test]
fn a_lagging_follower_neither_resets_nor_truncates_a_consumer_that_is_ahead_of_it() {
    assert_ends(fetch_ahead_of_a_follower);
}

#[test]
fn conditional_writers_race_through_elections_and_power_cuts() {
    let scenario = || assert_ends(race_conditional_writers);
    scenario();
    assert_caught(Mutant::ConditionIgnoresUncommitted, "a condition is broken", scenario);
}
