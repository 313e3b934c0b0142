//! Scenario on nodes of its own: while producers run, partitions lose their last records, and other
//! records take those offsets.
//!
//! A restore point that is listed as complete gives the acknowledged records of its own history. A
//! point that was complete before the loss stays complete, and the cluster goes on uploading.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select, try_join3};
use protocol::messages::ElectLeadersRequest;
use protocol::messages::elect_leaders_request::TopicPartitions;
use record::BatchBuilder;
use remote_archive::{ArchiveError, PointInTime};
use remote_log::ManifestName;
use runtime::sim::World;
use runtime::time::{sleep, wall_clock_ms};

use super::damage::Objects;
use super::lost_majority::recover;
use super::restore::{self, Restored};
use super::site::{REPLICAS_MAX, Site, Written};
use super::store::Store;
use crate::shared::topic_name;

const TOPICS: [&str; 2] = ["backed-up", "tiered"];
/// The claim to the store is renewed several times while the survivor is down.
const TASK_INTERVAL: Duration = Duration::from_secs(2);
const STAGE_TIME: Duration = Duration::from_secs(8);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const UNCLEAN: i8 = 1;

/// How the partitions come to use their offsets again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fork {
    /// `millrace cluster recover` continues from one of three nodes, which had been down.
    LostMajority,
    /// It does so twice from the same disk, so that the leader epochs repeat.
    RepeatedRecovery,
    /// The metadata keeps its majority, and a replica that had been down is elected.
    UncleanElection,
    /// All nodes start from a disk snapshot, and take the store over.
    Takeover,
}

impl Fork {
    pub const ALL: [Fork; 4] =
        [Fork::LostMajority, Fork::RepeatedRecovery, Fork::UncleanElection, Fork::Takeover];
}

/// A restore point and one of its topics.
type TopicPoint = (ManifestName, &'static str);

struct Scenario {
    world: World,
    site: Site,
    /// 0 before the fork, and 1 after it.
    history: Cell<usize>,
    is_paused: Cell<bool>,
    /// By history and topic.
    acknowledged: RefCell<BTreeMap<(usize, &'static str), Written>>,
    /// The points from before the fork.
    earlier: RefCell<BTreeSet<ManifestName>>,
    /// Those that were complete at the fork.
    whole: RefCell<BTreeSet<TopicPoint>>,
}

/// Runs the scenario, and ends its nodes.
pub async fn run(world: &World, fork: Fork) -> Result<(), String> {
    let nodes = if fork == Fork::UncleanElection { 5 } else { REPLICAS_MAX };
    let scenario = Scenario {
        world: world.clone(),
        site: Site::new(world, nodes, Store::default(), TASK_INTERVAL),
        history: Cell::new(0),
        is_paused: Cell::new(false),
        acknowledged: RefCell::default(),
        earlier: RefCell::default(),
        whole: RefCell::default(),
    };
    scenario.site.start();
    for (topic, is_tiered) in TOPICS.into_iter().zip(["false", "true"]) {
        let configs = [(config::BACKUP_KEY, "1000"), (config::TIERING_KEY, is_tiered)];
        scenario.site.create_with(topic, &configs).await?;
    }

    let [one, other] = TOPICS.map(|topic| scenario.keep_producing(topic));
    let load = Box::pin(try_join3(one, other, scenario.keep_checking()));
    let outcome = match select(Box::pin(scenario.course(fork)), load).await {
        Either::Left((outcome, _)) => outcome,
        Either::Right((failure, _)) => failure.map(drop),
    };
    scenario.site.kill().await;
    outcome.map_err(|error| format!("{fork:?}: {error}"))
}

impl Scenario {
    async fn course(&self, fork: Fork) -> Result<(), String> {
        let site = &self.site;
        site.wait_until("a restore point is complete", || self.has_complete_point(0)).await?;
        match fork {
            Fork::Takeover => self.start_from_snapshot().await?,
            Fork::RepeatedRecovery => self.recover_twice().await?,
            Fork::LostMajority | Fork::UncleanElection => self.lose_replicas(fork).await?,
        }

        self.set_backup_interval("1000").await?;
        let has_passed = |topic| self.end(1, topic) > self.end(0, topic);
        site.wait_until("the offsets are used again", || TOPICS.into_iter().all(has_passed))
            .await?;
        let end = TOPICS.map(|topic| self.end(0, topic)).into_iter().max().unwrap_or(0);
        site.wait_until("a later point is complete", || self.has_complete_point(end)).await?;
        // The new leaders delete what they take for obsolete.
        sleep(STAGE_TIME).await;

        let objects = site.store.state().objects.clone();
        self.list(&objects)?.into_iter().try_for_each(|point| self.check(&objects, point))
    }

    /// The first node misses records, and is then the only replica.
    async fn lose_replicas(&self, fork: Fork) -> Result<(), String> {
        let site = &self.site;
        if self.world.random_below(2) == 0 {
            self.wait_for_upload_as_follower().await?;
        }
        site.nodes[0].kill();
        self.write_records_to_lose().await?;
        site.nodes[1..REPLICAS_MAX].iter().for_each(|node| node.kill());
        // The last acknowledgements and reports of the lost nodes arrive.
        sleep(STAGE_TIME).await;
        self.begin_next_history()?;

        site.start_node(0);
        match fork {
            Fork::UncleanElection => self.elect().await,
            _ => recover(&self.world, site).await,
        }
    }

    /// Returns when the first node knows that an upload has begun, and not that it is committed.
    async fn wait_for_upload_as_follower(&self) -> Result<(), String> {
        let site = &self.site;
        site.nodes[0].kill();
        sleep(STAGE_TIME).await;
        site.start_node(0);
        sleep(CHECK_INTERVAL).await;

        let before = site.indexes();
        site.wait_for_indexes(|now| now.iter().any(|it| !before.contains(it))).await
    }

    /// The first recovery belongs to the earlier history: it loses no record.
    async fn recover_twice(&self) -> Result<(), String> {
        let site = &self.site;
        self.pause_producers().await;
        site.kill().await;
        let snapshot = site.back_up();
        site.start_node(0);
        recover(&self.world, site).await?;
        self.is_paused.set(false);
        let end = TOPICS.map(|topic| self.end(0, topic)).into_iter().max().unwrap_or(0);
        site.wait_until("uploads go on", || self.has_complete_point(end)).await?;
        self.write_records_to_lose().await?;
        site.kill().await;
        sleep(STAGE_TIME).await;
        self.begin_next_history()?;

        site.put_back(&snapshot);
        site.start_node(0);
        recover(&self.world, site).await
    }

    /// Returns once all replicas have had time to get every record.
    async fn pause_producers(&self) {
        self.is_paused.set(true);
        sleep(STAGE_TIME).await;
    }

    /// Both histories restart from the snapshot, so they have the same leader epochs.
    async fn start_from_snapshot(&self) -> Result<(), String> {
        let site = &self.site;
        site.kill().await;
        let snapshot = site.back_up();
        site.start();
        sleep(STAGE_TIME).await;
        self.write_records_to_lose().await?;
        site.kill().await;
        sleep(STAGE_TIME).await;
        self.begin_next_history()?;

        site.put_back(&snapshot);
        site.start();
        site.wait_until("a conflict is reported", || site.reports("store-conflict")).await?;
        site.confirm(true).await
    }

    /// Some of the records are uploaded, and the last ones are only in restore points.
    async fn write_records_to_lose(&self) -> Result<(), String> {
        if self.world.random_below(3) > 0 {
            sleep(STAGE_TIME).await;
        }
        self.set_backup_interval("600000").await?;
        sleep(STAGE_TIME).await;
        Ok(())
    }

    async fn set_backup_interval(&self, value: &str) -> Result<(), String> {
        for topic in TOPICS {
            self.site.set(topic, config::BACKUP_KEY, value).await?;
        }
        Ok(())
    }

    fn begin_next_history(&self) -> Result<(), String> {
        let objects = self.site.store.state().objects.clone();
        let archive = restore::open(&objects).expect("it has had a complete point");
        self.earlier.replace(archive.manifests.all_names().into_iter().collect());
        self.whole.replace(self.list(&objects)?.into_iter().collect());
        self.history.set(1);
        Ok(())
    }

    async fn elect(&self) -> Result<(), String> {
        for topic in TOPICS {
            let partitions =
                TopicPartitions::default().with_topic(topic_name(topic)).with_partitions(vec![0]);
            let request = ElectLeadersRequest::default()
                .with_election_type(UNCLEAN)
                .with_topic_partitions(Some(vec![partitions]))
                .with_timeout_ms(2_000);
            let is_elected = |_| (self.end(1, topic) > 0).then_some(());
            self.site.until("elect a replica", &request, is_elected).await?;
        }
        Ok(())
    }

    async fn keep_producing(&self, topic: &'static str) -> Result<(), String> {
        loop {
            while self.is_paused.get() {
                sleep(POLL_INTERVAL).await;
            }
            let value = self.world.random_below(u64::MAX).to_be_bytes();
            let mut batch = BatchBuilder::new();
            batch.push(wall_clock_ms(), None, Some(&value), &[]).expect("it is small");
            let batch = Bytes::copy_from_slice(batch.finish().expect("it has a record"));
            let records = batch[record::layout::RECORDS..].to_vec();
            let offset = self.site.append(topic, batch).await?;
            let at = (self.history.get(), topic);
            self.acknowledged.borrow_mut().entry(at).or_default().insert(offset, records);

            // A burst after the fork passes the old end before any manifest shows a lower one.
            if self.history.get() == 0 || offset >= self.end(0, topic) {
                sleep(Duration::from_millis(self.world.random_below(400))).await;
            }
        }
    }

    async fn keep_checking(&self) -> Result<(), String> {
        loop {
            sleep(CHECK_INTERVAL).await;
            let objects = self.site.store.state().objects.clone();
            let points = self.list(&objects)?;
            if !points.is_empty() {
                let nth = self.world.random_below(points.len() as u64) as usize;
                self.check(&objects, points[nth])?;
            }
        }
    }

    /// The offset after the last acknowledged record.
    fn end(&self, history: usize, topic: &'static str) -> i64 {
        let acknowledged = self.acknowledged.borrow();
        let last = acknowledged.get(&(history, topic)).and_then(BTreeMap::last_key_value);
        last.map_or(0, |(offset, _)| offset + 1)
    }

    /// Whether each topic has a complete point that ends after `offset`.
    fn has_complete_point(&self, offset: i64) -> bool {
        let objects = self.site.store.state().objects.clone();
        let points = self.list(&objects).unwrap_or_default();
        TOPICS.into_iter().all(|topic| {
            let last = points.iter().rfind(|it| it.1 == topic);
            last.is_some_and(|it| {
                restore_point(&objects, *it).is_ok_and(|it| it.offsets.end > offset)
            })
        })
    }

    /// What `millrace backup list` shows as complete, oldest first.
    fn list(&self, objects: &Objects) -> Result<Vec<TopicPoint>, String> {
        let Some(archive) = restore::open(objects) else { return Ok(Vec::new()) };
        let mut complete = Vec::new();
        for point in archive.manifests.points().expect("a copy of the bucket responds") {
            let topics = TOPICS.into_iter();
            let topics =
                topics.filter(|it| !point.lost.contains(*it) && !point.pending.contains(*it));
            complete.extend(topics.map(|topic| (point.name, topic)));
        }

        // The thinning deletes manifests.
        let is_stored = |name: ManifestName| {
            objects.contains_key(&name.key(remote_log::Layout(archive.directory())))
        };
        match self.whole.borrow().iter().find(|it| is_stored(it.0) && !complete.contains(it)) {
            Some((name, topic)) => Err(format!("the fork has cost the point {name} of {topic}")),
            None => Ok(complete),
        }
    }

    fn check(&self, objects: &Objects, (name, topic): TopicPoint) -> Result<(), String> {
        let failed = |error| format!("the complete restore point {name} of {topic}: {error}");
        let restored = restore_point(objects, (name, topic));
        let restored = restored.map_err(|error| failed(error.to_string()))?;

        let history = if self.earlier.borrow().contains(&name) { 0 } else { self.history.get() };
        let acknowledged = self.acknowledged.borrow();
        let written = acknowledged.get(&(history, topic)).into_iter();
        let mut written = written.flat_map(|it| it.range(restored.offsets.clone()));
        match written.find(|(offset, records)| !restored.committed.has(**offset, records)) {
            Some((offset, _)) => Err(failed(format!("offset {offset} has another record"))),
            None => Ok(()),
        }
    }
}

/// The steps of `millrace restore --until`. A topic that is younger than the point is empty.
fn restore_point(objects: &Objects, (name, topic): TopicPoint) -> Result<Restored, ArchiveError> {
    let mut archive = restore::open(objects).expect("it has listed the point");
    archive.go_back(name.time_ms)?;
    let Some(topic) = archive.catalog.topics.iter().find(|it| it.name == topic) else {
        return Ok(Restored::default());
    };
    let mut partitions = archive.partitions(topic, &archive.offsets()?.0)?;
    let mut until = PointInTime::new(name.time_ms);
    until.cut(&archive, &mut partitions[0])?;
    restore::read(&archive, &partitions[0], Some(&until))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_seeds(fork: Fork) {
        for seed in 1..=6 {
            let world = World::with_seed(seed);
            let inner = world.clone();
            assert_eq!(world.run(async move { run(&inner, fork).await }), Ok(()), "seed {seed}");
        }
    }

    #[test]
    fn points_keep_their_own_records_after_a_lost_majority_and_uploads_go_on() {
        run_seeds(Fork::LostMajority);
    }

    #[test]
    fn points_keep_their_own_records_after_a_second_recovery_from_the_same_disk() {
        run_seeds(Fork::RepeatedRecovery);
    }

    #[test]
    fn points_keep_their_own_records_after_an_unclean_election() {
        run_seeds(Fork::UncleanElection);
    }

    #[test]
    fn points_keep_their_own_records_after_a_takeover() {
        run_seeds(Fork::Takeover);
    }
}
