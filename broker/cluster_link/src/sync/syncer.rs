//! Syncs one link in rounds.
//!
//! Lives on: the metadata shard of the live broker with the lowest id. The metadata leader was
//! rejected for this, because it may be a controller without a route to the source.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use cluster::PeerCall;
use context::{LogRateLimiter, excerpt};
use metadata::{Image, Link, METADATA_SHARD, MirrorState, NodeId, TopicId};
use rpc::PeerId;
use runtime::sync::Semaphore;
use runtime::task::yield_if_slice_used;
use runtime::time::{Instant, sleep};

use super::configs::ConfigRules;
use super::group_offsets::{self, Reading};
use super::topic_changes::{self, Wanted, commit, fail_mirrors, mirroring};
use super::{Skipped, discover, sync_access, wanted_names};
use crate::LinkShard;
use crate::error::SourceError;
use crate::source::{Pool, Source, SourceTopic, SourceTopics, describe_configs, read_groups};

/// A periodic round reads the configs of this many topics, and the next round those of others.
const CONFIGS_PER_ROUND_MAX: usize = 500;
const NOTICES_MAX: usize = 20;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The node that syncs all links.
pub(crate) fn syncing_node(image: &Image) -> Option<NodeId> {
    image.live_nodes().next().map(|(id, _)| *id)
}

/// Calls the syncing node; `None` if it does not respond.
pub(crate) async fn call_syncer<C: PeerCall>(
    shard: &LinkShard,
    call: C,
    limit: Duration,
) -> Option<C::Response> {
    let to = PeerId { node: syncing_node(&shard.images.current())?.0, shard: METADATA_SHARD };
    shard.peers.call(to, call, limit).await
}

pub(crate) struct Syncer {
    shard: Weak<LinkShard>,
    pub name: String,
    pub pool: Pool,
    /// Held for a round, and for the checks before a promotion.
    pub lock: Semaphore,
    /// The problems of the last round.
    pub notices: RefCell<Vec<String>>,
    /// When a round last read everything from the source, or when this node began to sync.
    pub synced_at: Cell<Instant>,
    /// How many selected topics had no mirror when the source was last read.
    pub skipped_topics: Cell<usize>,
    rounds: Cell<u64>,
    last_reading: RefCell<Rc<Reading>>,
    /// Mirrors whose source had another id in the last round. One stale broker does not stop them.
    suspects: RefCell<BTreeSet<TopicId>>,
    warning: LogRateLimiter,
}

/// The result of syncing the topics.
#[derive(Default)]
pub(crate) struct SyncedTopics {
    /// The mirrors whose source topic was found unchanged, with its name and state.
    pub present: BTreeMap<TopicId, (String, SourceTopic)>,
    /// The other mirrors, with the reason.
    pub absent: BTreeMap<TopicId, String>,
    /// Selected topics still wait to be created.
    pub has_more: bool,
    /// The selected topics that have no mirror.
    pub skipped: Vec<Skipped>,
    pub notices: Vec<String>,
}

/// The result of syncing group offsets.
#[derive(Default)]
pub(crate) struct SyncedGroups {
    /// A group with members in the source.
    pub active: Option<String>,
    pub problems: Vec<String>,
    is_read: bool,
}

impl Syncer {
    pub(crate) fn new(shard: &Rc<LinkShard>, name: &str, source: Source) -> Rc<Syncer> {
        Rc::new(Syncer {
            shard: Rc::downgrade(shard),
            name: name.to_owned(),
            pool: Pool::new(source),
            lock: Semaphore::new(1),
            notices: RefCell::default(),
            synced_at: Cell::new(Instant::now()),
            skipped_topics: Cell::new(0),
            rounds: Cell::new(0),
            last_reading: RefCell::default(),
            suspects: RefCell::default(),
            warning: LogRateLimiter::default(),
        })
    }

    /// Runs until the task is dropped.
    pub(crate) async fn run_sync_loop(self: Rc<Self>) {
        while let Some(shard) = self.shard.upgrade() {
            let has_more = self.round(&shard).await;
            drop(shard);
            let interval = self.pool.source.settings.sync_interval;
            sleep(if has_more { interval / 10 } else { interval }).await;
        }
    }

    /// Returns whether topics wait to be created, or access rules to be changed.
    async fn round(&self, shard: &LinkShard) -> bool {
        let _lock = self.lock.acquire(1).await;
        if shard.images.current().links.reversal_by(&self.name).is_some() {
            return true;
        }
        let began = Instant::now();
        let access = sync_access(shard, &self.pool, &self.name, false).await;
        let (mut notices, has_more) = match self.sync_topics(shard, false).await {
            Ok(SyncedTopics { present, absent, has_more, skipped, notices }) => {
                self.skipped_topics.set(skipped.len());
                let mirrors = present.into_iter().map(|(id, (name, _))| (name, id)).collect();
                let groups = self.sync_groups(shard, &mirrors, false).await;
                if groups.is_read && access.problem.is_none() {
                    self.synced_at.set(began);
                }
                ([absent.into_values().collect(), groups.problems, notices].concat(), has_more)
            }
            Err(error) => (vec![error.to_string()], false),
        };
        notices.splice(0..0, access.problem.into_iter().chain(access.notices));
        // An unreachable source fails each step with the same error.
        notices.dedup();
        notices.truncate(NOTICES_MAX);
        // A problem that lasts for only one round is a failover.
        let lasting = notices.iter().find(|it| self.notices.borrow().contains(it));
        if let Some(problem) = lasting.filter(|_| self.warning.is_due(WARNING_INTERVAL)) {
            tracing::warn!(
                link = self.name,
                problem,
                "failed to sync a link completely; will retry"
            );
        }
        self.notices.replace(notices);
        has_more || access.has_more
    }

    /// Creates and updates mirror topics. With `is_final` it asks every broker of the source for
    /// its topics, and reads the configs of all.
    pub(crate) async fn sync_topics(
        &self,
        shard: &LinkShard,
        is_final: bool,
    ) -> Result<SyncedTopics, SourceError> {
        let (image, mut synced) = (shard.images.current(), SyncedTopics::default());
        let Some(link) = image.links.get(&self.name) else { return Ok(synced) };
        let names = wanted_names(&image, link, &self.pool.source.settings);
        if names.as_ref().is_some_and(Vec::is_empty) {
            return Ok(synced);
        }
        let mirrors = image.links.mirrors_of(&self.name);
        let mirrors = mirrors.filter(|(_, mirror)| mirror.state == MirrorState::Mirroring);
        let read = match is_final {
            true => self.pool.topics_of_all_brokers(names.as_deref()).await,
            false => self.pool.topics(names.as_deref()).await,
        };
        let source = match read {
            Ok(source) => source,
            Err(error) => {
                if let SourceError::OtherCluster { .. } = error {
                    fail_mirrors(
                        &shard.metadata_writer,
                        mirrors.map(|(id, _)| (id, error.to_string())).collect(),
                    )
                    .await;
                }
                return Err(error);
            }
        };
        let (suspects, mut failed) = (self.suspects.take(), BTreeMap::new());
        for (id, mirror) in mirrors {
            let name = &mirror.source_name;
            match source.get(name) {
                Ok(topic) if topic.replaces(mirror.source_id) => {
                    let (was, is) = (mirror.source_id, topic.id);
                    let reason = format!(
                        "topic {name} was recreated in the source: its id was {was} and is {is}"
                    );
                    failed.extend(suspects.contains(&id).then(|| (id, reason.clone())));
                    self.suspects.borrow_mut().insert(id);
                    synced.absent.insert(id, reason);
                }
                Ok(topic) => drop(synced.present.insert(id, (name.clone(), topic.clone()))),
                Err(reason) => drop(synced.absent.insert(id, reason)),
            }
            yield_if_slice_used().await;
        }
        fail_mirrors(&shard.metadata_writer, failed).await;
        self.create_topics(shard, link, &source, &mut synced).await?;
        self.update_topics(shard, is_final, &mut synced).await?;
        Ok(synced)
    }

    async fn create_topics(
        &self,
        shard: &LinkShard,
        link: &Link,
        source: &SourceTopics,
        synced: &mut SyncedTopics,
    ) -> Result<(), SourceError> {
        let new = discover(shard, &self.pool, link, source).await?;
        synced.has_more = new.has_more;
        let skipped = if new.is_empty() {
            new.skipped
        } else {
            let (name, settings) = (link.name.clone(), link.settings.clone());
            let decide = move |image: &Image| match image.links.get(&name) {
                Some(link) if link.settings == settings => new.decide(image, link),
                _ => cluster::Change { records: Vec::new(), response: Vec::new() },
            };
            let committed = commit(&shard.metadata_writer, decide).await;
            synced.has_more |= committed.is_err();
            committed.unwrap_or_default()
        };
        synced.notices.extend(skipped.iter().map(|it| it.reason.clone()));
        synced.skipped = skipped;
        Ok(())
    }

    async fn update_topics(
        &self,
        shard: &LinkShard,
        is_final: bool,
        synced: &mut SyncedTopics,
    ) -> Result<(), SourceError> {
        let round = self.rounds.replace(self.rounds.get() + 1) as usize;
        let parts =
            if is_final { 1 } else { synced.present.len().div_ceil(CONFIGS_PER_ROUND_MAX).max(1) };
        let names = synced.present.values().map(|(name, _)| name.as_str());
        let names: Vec<&str> = names.skip(round % parts).step_by(parts).collect();
        let configs = self.pool.with_any(async |it| describe_configs(it, &names).await).await?;
        let mut configs: BTreeMap<&str, _> = names.iter().copied().zip(configs).collect();
        let (image, mut changed) = (shard.images.current(), Vec::new());
        let mut rules = ConfigRules::of(&image);
        for (id, (name, source)) in &synced.present {
            let configs = configs.remove(name.as_str()).transpose().unwrap_or_else(|error| {
                synced.notices.push(error.to_string());
                None
            });
            let overrides = configs.map(|it| rules.overrides(name, &it, &mut synced.notices));
            let wanted = Wanted { partitions: source.leaders.len(), overrides };
            if mirroring(&image, *id).is_some_and(|(topic, _)| wanted.differs_from(topic)) {
                changed.push((*id, wanted));
            }
            yield_if_slice_used().await;
        }
        if !changed.is_empty() {
            let updated =
                commit(&shard.metadata_writer, |image| topic_changes::update(image, changed)).await;
            synced.has_more |= updated.is_err();
            synced.notices.extend(updated.unwrap_or_else(|error| vec![error.to_string()]));
        }
        Ok(())
    }

    /// Syncs the offsets for `mirrors`, which are keyed by the source's name. With `is_final`, an
    /// offset in an open transaction is a problem.
    pub(crate) async fn sync_groups(
        &self,
        shard: &LinkShard,
        mirrors: &BTreeMap<String, TopicId>,
        is_final: bool,
    ) -> SyncedGroups {
        let settings = &self.pool.source.settings;
        if mirrors.is_empty() || settings.groups.is_empty() {
            return SyncedGroups { is_read: true, ..SyncedGroups::default() };
        }
        let stamp = (shard.images.current().index, shard.offset_writer.next_reading());
        let mut known: BTreeSet<String> = settings.groups.names().map(str::to_owned).collect();
        known.extend(self.last_reading.borrow().groups.keys().filter(|_| is_final).cloned());
        let read = read_groups(&self.pool, mirrors, known, is_final).await;
        let active = read.found.iter().find(|(_, group)| group.has_members);
        let active = active.map(|(id, _)| excerpt(id).to_owned());
        let reading = Rc::new(Reading { stamp, groups: read.found });
        if read.errors.is_empty() && !is_final {
            self.last_reading.replace(reading.clone());
        }
        let mut problems: Vec<String> = read.errors.iter().map(ToString::to_string).collect();
        problems.extend(group_offsets::apply(shard, &self.name, &reading).await);
        SyncedGroups { active, problems, is_read: read.errors.is_empty() }
    }

    /// Commits the last reading again, for offsets that were then beyond the end of their mirror.
    pub(crate) async fn reapply_offsets(&self, shard: &LinkShard) {
        let reading = self.last_reading.borrow().clone();
        group_offsets::apply(shard, &self.name, &reading).await;
    }
}
