//! The mirror partitions of one link that one shard leads.
//!
//! Its task reads the source's metadata, assigns each partition to the fetcher for its leader, and
//! records divergences in the metadata. Any error ends a partition's assignment, so that it starts
//! again from fresh metadata and from the end of its log.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::MetadataWriter;
use context::{LogRateLimiter, ShardContext};
use metadata::{Mirror, PartitionId};
use replica::{MirroredAppender, PartitionReader, Partitions};
use runtime::sync::Notify;
use runtime::task::{self, Class, Task, yield_if_slice_used};
use runtime::time::{Instant, sleep, timeout};

use super::cursor::Cursor;
use super::fetcher::run_fetcher_loop;
use crate::shard::{Buffers, LinkShard};
use crate::source::{Source, SourceTopics};
use crate::sync::fail_mirrors;

/// The name under which these log lines were released.
const LOG_TARGET: &str = "cluster_link::copy::copier";
/// Finds a new leader while its deposed predecessor still responds without an error.
const METADATA_INTERVAL: Duration = Duration::from_secs(30);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// Shorter interruptions are the failovers of either side, and are not logged.
const WARN_AFTER: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct Fetchers {
    name: String,
    pub(super) context: ShardContext,
    pub(super) partitions: Partitions,
    pub(super) reader: Rc<PartitionReader>,
    pub(super) mirrored: Rc<MirroredAppender>,
    metadata_writer: Rc<MetadataWriter>,
    pub(super) source: Source,
    pub(super) buffers: Buffers,
    cursors: RefCell<BTreeMap<PartitionId, Rc<Cursor>>>,
    /// Grows with every change of an assignment.
    version: Cell<u64>,
    pub(super) assignments_changed: Notify,
    needs_metadata: Notify,
    warning: LogRateLimiter,
    /// Bytes of batches appended.
    pub(crate) copied_bytes: Cell<u64>,
}

impl Fetchers {
    pub(crate) fn new(
        shard: &LinkShard,
        name: &str,
        source: Source,
        buffers: Buffers,
    ) -> Rc<Fetchers> {
        Rc::new(Fetchers {
            name: name.to_owned(),
            context: shard.context.clone(),
            partitions: shard.partitions.clone(),
            reader: shard.reader.clone(),
            mirrored: shard.mirrored.clone(),
            metadata_writer: shard.metadata_writer.clone(),
            source,
            buffers,
            cursors: RefCell::default(),
            version: Cell::new(0),
            assignments_changed: Notify::new(),
            needs_metadata: Notify::new(),
            warning: LogRateLimiter::default(),
            copied_bytes: Cell::new(0),
        })
    }

    pub(crate) fn cursor(&self, id: PartitionId) -> Option<Rc<Cursor>> {
        self.cursors.borrow().get(&id).cloned()
    }

    pub(crate) fn cursors(&self) -> Vec<Rc<Cursor>> {
        self.cursors.borrow().values().cloned().collect()
    }

    /// Sets the partitions to mirror, which are sorted.
    pub(crate) fn set_partitions(&self, led: Vec<(PartitionId, Arc<Mirror>)>) {
        let mut cursors = self.cursors.borrow_mut();
        let current = cursors.values().map(|it| (&it.id, &it.mirror));
        if current.eq(led.iter().map(|(id, mirror)| (id, mirror))) {
            return;
        }
        let mut before = std::mem::take(&mut *cursors);
        let cursor = |(id, mirror): (PartitionId, Arc<Mirror>)| {
            // A reversal can give a topic another source.
            let is_same = before.get(&id).is_some_and(|it| it.mirror == mirror);
            let kept = is_same.then(|| before.remove(&id)).flatten();
            (id, kept.unwrap_or_else(|| Rc::new(Cursor::new(id, mirror))))
        };
        *cursors = led.into_iter().map(cursor).collect();
        before.values().for_each(|cursor| cursor.assignment.set(None));
        self.next_version();
        self.needs_metadata.notify_one();
    }

    pub(super) fn version(&self) -> u64 {
        self.version.get()
    }

    fn next_version(&self) -> u64 {
        self.version.set(self.version.get() + 1);
        self.assignments_changed.notify_waiters();
        self.version.get()
    }

    /// The partitions that a source broker leads, sorted.
    pub(super) fn assigned_to(&self, broker: i32) -> impl Iterator<Item = Rc<Cursor>> + use<> {
        let is_led =
            move |it: &Rc<Cursor>| it.assignment.get().is_some_and(|it| it.0.broker == broker);
        self.cursors().into_iter().filter(is_led)
    }

    /// Stops fetching a partition until the source's metadata has been read again.
    pub(super) fn unassign(&self, cursor: &Cursor, error: &str) {
        let (link, topic, partition) = (&self.name, &cursor.mirror.source_name, cursor.id.index);
        tracing::debug!(target: LOG_TARGET, link, topic, partition, error, "mirroring interrupted");
        let is_lasting = cursor.error.replace(Some(error.to_owned())).is_some()
            && cursor.caught_up_at.get().elapsed() >= WARN_AFTER;
        if is_lasting && self.warning.is_due(WARNING_INTERVAL) {
            tracing::warn!(
                target: LOG_TARGET, link, topic, partition, error,
                "mirroring interrupted; will retry"
            );
        }
        cursor.is_verified.set(false);
        cursor.loading_since.set(None);
        if cursor.assignment.take().is_some() {
            self.next_version();
        }
        self.needs_metadata.notify_one();
    }

    pub(super) fn recovered(&self, cursor: &Cursor) {
        if cursor.is_verified.get() {
            cursor.error.take();
        }
    }

    pub(super) fn note_mirrored(&self, cursor: &Cursor, bytes: usize) {
        self.copied_bytes.set(self.copied_bytes.get() + bytes as u64);
        self.recovered(cursor);
    }

    /// Runs until the task is dropped, which also ends the fetchers.
    pub(crate) async fn run_assignment_loop(self: Rc<Self>) {
        let mut fetchers = BTreeMap::<i32, Task<()>>::new();
        let mut backoff = BACKOFF_MIN;
        loop {
            let idle_since = Instant::now();
            let _ = timeout(METADATA_INTERVAL, self.needs_metadata.notified()).await;
            if idle_since.elapsed() > BACKOFF_MAX {
                backoff = BACKOFF_MIN;
            }
            self.record_divergences().await;
            self.assign().await;
            let cursors = self.cursors();
            let leaders = cursors.iter().filter_map(|cursor| cursor.assignment.get());
            let brokers: BTreeSet<i32> = leaders.map(|(leader, _)| leader.broker).collect();
            fetchers.retain(|broker, _| brokers.contains(broker));
            for broker in brokers {
                // Not the background class: lag is data at risk, so it gets a producer's share.
                let start = || task::spawn(Class::Latency, run_fetcher_loop(self.clone(), broker));
                fetchers.entry(broker).or_insert_with(start);
            }
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }

    async fn assign(&self) {
        let cursors = self.cursors();
        let mut names: Vec<&str> = cursors.iter().map(|it| &*it.mirror.source_name).collect();
        names.dedup();
        if names.is_empty() {
            return;
        }
        let read = async {
            let mut connection = self.source.connect_to_any().await?;
            SourceTopics::read(&self.source, &mut connection, Some(&names)).await
        };
        let topics = read.await.map_err(|error| error.to_string());
        for cursor in &cursors {
            yield_if_slice_used().await;
            if cursor.divergence.get().is_some() {
                continue;
            }
            let leader = topics.as_ref().map_err(String::clone).and_then(|topics| {
                let topic = topics.get(&cursor.mirror.source_name)?;
                if topic.replaces(cursor.mirror.source_id) {
                    return Err("the topic has another id in the source".to_owned());
                }
                let leader = topic.leaders.get(cursor.id.index as usize).copied().flatten();
                leader.ok_or_else(|| "the partition has no leader in the source".to_owned())
            });
            match (leader, cursor.assignment.get()) {
                // The broker that responded may know less than the one that is being fetched from.
                (Ok(leader), Some((current, _))) if leader.epoch <= current.epoch => {}
                (Ok(leader), _) => cursor.assignment.set(Some((leader, self.next_version()))),
                (Err(error), None) => self.unassign(cursor, &error),
                (Err(_), Some(_)) => {}
            }
        }
    }

    async fn record_divergences(&self) {
        let mut cursors = self.cursors();
        cursors.retain(|cursor| cursor.divergence.get().is_some());
        let failures = cursors.iter().filter_map(|cursor| {
            let reason = format!("partition {}: {}", cursor.id.index, cursor.divergence.get()?);
            Some((cursor.id.topic, reason))
        });
        if fail_mirrors(&self.metadata_writer, failures.collect()).await {
            // If the mirror is resumed before this shard sees it fail, it is compared again.
            cursors.iter().for_each(|cursor| cursor.divergence.set(None));
        } else {
            self.needs_metadata.notify_one();
        }
    }
}
