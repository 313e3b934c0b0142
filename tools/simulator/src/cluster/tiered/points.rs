//! Feature `restore-points`: listed restore points are restored during the faults and after them.
//!
//! A topic that a point lists as complete must get exactly the acknowledged records of the point's
//! offsets, whole transactions, no aborted record, and the point's group offsets. It stays complete for
//! the grace period. A topic that is deleted while the store is up keeps every acknowledged record.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use remote_archive::{Archive, ArchiveError, PointInTime, RestoredGroups};
use remote_log::{Layout, Manifest, ManifestName, ManifestPartition};
use runtime::task::{Class, Task, spawn};
use runtime::time::{sleep, timeout, wall_clock_ms};

use super::damage::Objects;
use super::dated_topics::{self, DatedTopic};
use super::group_offsets;
use super::restore::{self, Restored};
use crate::cluster::client::Client;
use crate::cluster::features::Feature;
use crate::cluster::ledger::RecordId;
use crate::cluster::plan::{Fault, Plan};
use crate::cluster::topic_kind::TopicKind;
use crate::cluster::{Cluster, TopicPartition, topics};

pub const COMPARED: &str = "a restore point was compared with the history";
pub const UNDELETED: &str = "a restore point had records that were deleted since";
/// `millrace.backup.deleted.retention.ms`, less the drift of clocks.
const GRACE_MS: i64 = 9_000;
const CHECK_INTERVAL: Duration = Duration::from_millis(1_500);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const FINISH_TIMEOUT: Duration = Duration::from_secs(300);

/// Each partition after a restore, with its entry in the point.
type Partitions = BTreeMap<TopicPartition, (Restored, ManifestPartition)>;

pub fn is_on(plan: &Plan) -> bool {
    [Feature::Tiered, Feature::Backup, Feature::RestorePoints].into_iter().all(|it| plan.has(it))
}

/// The check of one run.
pub struct Points {
    cluster: Rc<Cluster>,
    dated: [Rc<DatedTopic>; 3],
    /// The topics that each point has ever listed as complete.
    complete: RefCell<BTreeMap<ManifestName, BTreeSet<String>>>,
}

/// The task ends when the run is quiet.
pub fn start(cluster: &Rc<Cluster>) -> Option<Task<Result<Points, String>>> {
    is_on(&cluster.plan).then(|| spawn(Class::Latency, run(cluster.clone())))
}

async fn run(cluster: Rc<Cluster>) -> Result<Points, String> {
    let dated = dated_topics::NAMES.map(DatedTopic::new);
    let writers = dated.clone().map(|it| spawn(Class::Latency, it.run(cluster.clone())));
    let points = Points { cluster: cluster.clone(), dated, complete: RefCell::default() };
    while !cluster.quiet.get() {
        sleep(CHECK_INTERVAL).await;
        let objects = cluster.store.state().objects.clone();
        let listed = points.list(&objects)?;
        if let Some((name, topics)) = cluster.pick(&listed) {
            points.check(&objects, *name, topics)?;
        }
    }
    for writer in writers {
        writer.await?;
    }
    Ok(points)
}

/// Compares at least one point, and then deletes the feature's topics.
pub async fn finish(
    cluster: &Rc<Cluster>,
    task: Option<Task<Result<Points, String>>>,
) -> Result<(), String> {
    let Some(task) = task else { return Ok(()) };
    let finished = async {
        let points = task.await?;
        points.check_last().await?;
        for topic in &points.dated {
            points.delete(topic).await?;
        }
        Ok(())
    };
    let late = |_| format!("restore points: {}", cluster.last_missing.take());
    timeout(FINISH_TIMEOUT, finished).await.map_err(late)?
}

/// The points of `millrace backup list`, each with those of `topics` that are complete.
fn listed(archive: &Archive, topics: &BTreeSet<String>) -> Vec<(ManifestName, BTreeSet<String>)> {
    let points = archive.manifests.points().expect("a copy of the bucket responds");
    points.iter().map(|it| (it.name, &(topics - &it.lost) - &it.pending)).collect()
}

impl Points {
    /// Clocks decide when the grace period ends, and which transactions a point has.
    fn has_right_clocks(&self) -> bool {
        !self.cluster.plan.kinds.contains(&Fault::Clock)
    }

    /// The points that have complete topics.
    fn list(&self, objects: &Objects) -> Result<Vec<(ManifestName, BTreeSet<String>)>, String> {
        let Some(archive) = restore::open(objects) else { return Ok(Vec::new()) };
        let mut topics = BTreeSet::from(dated_topics::NAMES.map(str::to_owned));
        topics.extend(self.cluster.partitions.borrow().iter().map(|at| at.0.clone()));
        // A power cut takes the records of a memory topic.
        topics.retain(|it| !matches!(TopicKind::of(it), TopicKind::Memory | TopicKind::Bulk));
        let mut points = listed(&archive, &topics);
        for (name, topics) in &points {
            let before = self.complete.borrow_mut().insert(*name, topics.clone());
            if let Some(topic) = before.unwrap_or_default().difference(topics).next()
                && self.has_right_clocks()
                && wall_clock_ms() - name.time_ms < GRACE_MS
            {
                return Err(format!("the restore point {name} lost {topic} in its grace period"));
            }
        }
        points.retain(|(_, topics)| !topics.is_empty());
        Ok(points)
    }

    /// Waits for a point that has all records of the feature's topics, and compares every point.
    async fn check_last(&self) -> Result<(), String> {
        let (mut client, mut last) = (Client::new(&self.cluster), Vec::new());
        for topic in &self.dated {
            last.push(((topic.name.to_owned(), 0), topic.write(&mut client, 300_000).await));
        }
        *self.cluster.last_missing.borrow_mut() = format!("no complete point has {last:?}");
        loop {
            sleep(CHECK_INTERVAL).await;
            let objects = self.cluster.store.state().objects.clone();
            let listed = self.list(&objects)?;
            let Some(((name, topics), earlier)) = listed.split_last() else { continue };
            let restored = self.check(&objects, *name, topics)?;
            let is_restored = |(at, offset): &RecordId| {
                restored.get(at).is_some_and(|(_, then)| then.end_offset > *offset)
            };
            if last.iter().all(is_restored) {
                let check = |(name, topics): &(_, _)| self.check(&objects, *name, topics).map(drop);
                return earlier.iter().try_for_each(check);
            }
        }
    }

    /// Restores `topics` of a point, and compares them with the history.
    fn check(
        &self,
        objects: &Objects,
        name: ManifestName,
        topics: &BTreeSet<String>,
    ) -> Result<Partitions, String> {
        let mut archive = restore::open(objects).expect("it has listed the point");
        let key = name.key(Layout(archive.directory()));
        let point = Manifest::decode(&objects[&key]).expect("no fault hits a manifest");
        let (names, newest) = (archive.manifests.all_names(), archive.manifests.newest.clone());
        // A time names only one point.
        if names.iter().any(|it| it.time_ms == name.time_ms && *it != name) {
            return Ok(Partitions::new());
        }
        let failed = |error| format!("the complete restore point {name}: {error}");
        let partitions = self.restore(&mut archive, name.time_ms, &point, topics);
        let partitions = partitions.map_err(|error| failed(error.to_string()))?;
        partitions.iter().try_for_each(|(at, it)| self.compare(at, &it.0, it.1)).map_err(failed)?;
        self.compare_transactions(objects, &partitions).map_err(failed)?;
        if self.has_right_clocks() {
            // It fails if another topic is not complete.
            let until = Some(PointInTime::new(name.time_ms));
            let _ = group_offsets::check_archive(&self.cluster, &archive, until);
        }
        let was_trimmed = |(topic, index, then): (_, _, &ManifestPartition)| {
            let now = newest.as_ref().and_then(|it| it.partition(topic, index));
            now.is_some_and(|now| then.start_offset < now.start_offset.min(then.end_offset))
        };
        if !partitions.is_empty() {
            self.cluster.mark(COMPARED);
        }
        if point.all_partitions().any(was_trimmed) {
            self.cluster.mark(UNDELETED);
        }
        Ok(partitions)
    }

    /// The steps of `millrace restore --until`.
    fn restore(
        &self,
        archive: &mut Archive,
        time_ms: i64,
        point: &Manifest,
        topics: &BTreeSet<String>,
    ) -> Result<Partitions, ArchiveError> {
        archive.go_back(time_ms)?;
        let (offsets, mut until) = (archive.offsets()?.0, PointInTime::new(time_ms));
        let mut archived = Vec::new();
        for topic in point.catalog.topics.iter().filter(|it| topics.contains(&it.name)) {
            let mut partitions = archive.partitions(topic, &offsets)?;
            partitions.iter_mut().try_for_each(|it| until.cut(archive, it).map(drop))?;
            archived.push((topic, partitions));
        }
        let by_id = archived.iter().map(|(topic, all)| (topic.id, &all[..])).collect();
        let groups = RestoredGroups::choose(archive, &by_id, Some(&until))?;
        for (group, then) in point.all_offsets() {
            let Some(partitions) = by_id.get(&then.topic) else { continue };
            let expected = then.offset.min(partitions[then.index as usize].end_offset);
            let mut own = groups.offsets.get(group).into_iter().flatten().map(|it| &it.safe);
            if !own.any(|it| (it.topic, it.index, it.offset) == (then.topic, then.index, expected))
            {
                self.cluster.violation(format!("{group} lacks {then:?} of the point {time_ms}"));
            }
        }
        let mut restored = Partitions::new();
        for (topic, partitions) in &archived {
            for (index, partition) in (0..).zip(partitions) {
                let Some(&then) = point.partition(topic.id, index).filter(|it| it.is_uploaded)
                else {
                    continue;
                };
                let contents = restore::read(archive, partition, Some(&until))?;
                restored.insert((topic.name.clone(), index), (contents, then));
            }
        }
        Ok(restored)
    }

    fn compare(
        &self,
        at: &TopicPartition,
        restored: &Restored,
        then: ManifestPartition,
    ) -> Result<(), String> {
        let (offsets, committed) = (then.start_offset..then.end_offset, &restored.committed);
        if restored.offsets != offsets {
            return Err(format!("{at:?} has the offsets {:?} of {offsets:?}", restored.offsets));
        }
        if let Some(topic) = self.dated.iter().find(|it| it.name == at.0) {
            return topic.compare(committed, offsets);
        }
        let (commits, ledger) = (self.cluster.commits.borrow(), self.cluster.ledger.borrow());
        let is_aborted = |offset: &i64| !commits.requested.contains(&(at.clone(), *offset));
        if let Some(offset) = committed.transactional().find(is_aborted) {
            return Err(format!("{at:?} has an aborted batch at offset {offset}"));
        }
        let written = ledger.get(at).filter(|_| TopicKind::of(&at.0) != TopicKind::Compacted);
        let mut batches = written.into_iter().flat_map(|it| &it.batches);
        let lacking = batches.find(|it| {
            offsets.contains(&it.base_offset)
                && !committed.has(it.base_offset, &it.records[record::layout::RECORDS..])
        });
        lacking.map_or(Ok(()), |it| Err(format!("{at:?} lacks its batch at {}", it.base_offset)))
    }

    /// A transaction that had ended in all partitions is restored. Any other is whole or absent, once
    /// the store has its records and markers.
    fn compare_transactions(&self, objects: &Objects, all: &Partitions) -> Result<(), String> {
        let commits = self.cluster.commits.borrow();
        let is_uploaded = |(at, offset): &RecordId| {
            restore::restore(objects, at, false).is_ok_and(|it| it.committed.covers(*offset))
        };
        for transaction in &commits.transactions {
            let has_ended = transaction.iter().all(|record @ (at, offset)| {
                commits.confirmed.contains(record)
                    && all.get(at).is_none_or(|(_, then)| *offset < then.stable_offset)
            });
            let (present, absent): (Vec<_>, Vec<_>) = (transaction.iter())
                .filter(|(at, _)| TopicKind::of(&at.0) != TopicKind::Compacted)
                .filter(|(at, offset)| all.get(at).is_some_and(|it| *offset >= it.1.start_offset))
                .partition(|(at, offset)| all[at].0.committed.covers(*offset));
            let is_needed =
                |record: &&RecordId| has_ended || !present.is_empty() && is_uploaded(record);
            if let Some(record) = absent.into_iter().find(is_needed) {
                return Err(format!("it lacks {record:?} of the transaction {transaction:?}"));
            }
        }
        Ok(())
    }

    /// Deletes a topic right after a write, and restores it.
    async fn delete(&self, topic: &DatedTopic) -> Result<(), String> {
        let (mut client, name) = (Client::new(&self.cluster), topic.name);
        let end = topic.write(&mut client, 0).await + 1;
        *self.cluster.last_missing.borrow_mut() = format!("no point lists {name} as deleted");
        loop {
            // The response may come from a deposed controller.
            topics::delete(&mut client, name).await.map_err(|it| format!("{name}: {it:?}"))?;
            sleep(POLL_INTERVAL).await;
            let archive = restore::open(&self.cluster.store.state().objects);
            let archive = archive.expect("it has listed points");
            let newest = archive.manifests.newest.as_ref().expect("it has listed points");
            let Some(deleted) = newest.deleted.values().find(|it| it.topic.name == name) else {
                continue;
            };
            let read = || {
                let partitions = archive.partitions(&deleted.topic, &archive.offsets()?.0)?;
                restore::read(&archive, &partitions[0], None)
            };
            let failed = |error| format!("the restore of a deleted topic: {error}");
            let restored = read().map_err(|error| failed(error.to_string()))?;
            let start = newest.partition(deleted.topic.id, 0).map_or(0, |it| it.start_offset);
            self.cluster.mark("a deleted topic was restored");
            return topic.compare(&restored.committed, start..end.max(start)).map_err(failed);
        }
    }
}
