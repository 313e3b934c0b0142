//! The one judge of directories in doubt: deletes an unconfirmed stray, or keeps it for an operator.
//!
//! A node often cannot tell whether a directory holds a last copy. Its files may reach beyond the WAL
//! because a copy was interrupted, or because the WALs of all replicas were put back. A move or a
//! crash may have left it. Every such directory is renamed without being examined.
//!
//! This job then reads the partition beside the stray's contents:
//! - it deletes the stray if every read succeeds, and every valid batch is equal or released;
//! - it keeps the stray if a batch differs, or no replica can read one of its offsets;
//! - otherwise it waits, and the stray is listed like any other.
//!
//! Lives on: the metadata shard, one task. The names on the drives are the only durable state.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use context::{Images, Router, ShardContext, Sharded};
use local_store::log::{
    DirCursor, DirOwner, Holes, LogError, LogStore, PARTITION_METADATA, Proof, RenameReason,
    UNCOMMITTED_PREFIX, owner_of_dir,
};
use metadata::{PartitionId, TopicId};
use replica::{Membership, index_of_stray, is_deleted, partition_of_spill};
use runtime::fs;
use runtime::sync::Notify;
use runtime::task::yield_if_slice_used;
use runtime::time::{Instant, sleep};

use super::committed::{Committed, CommittedReader};
use super::comparison::{Comparison, Differs, Rules};
use super::scan::unreadable;

/// Short, so that new records at a stray's offsets are seen before they are compacted or deleted.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// One stray's share of a round, so that a large one does not hold up the others.
const TURN_MAX: Duration = Duration::from_secs(2);
/// A stray that cannot be read is tried again after a pause that doubles within this range.
const RETRY_AFTER: Range<Duration> = ROUND_INTERVAL..Duration::from_secs(600);

/// What the committed log shows about a stray.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finding {
    /// The partition has its records, or has released them.
    Redundant,
    /// The partition has continued without some of them.
    Lost,
    Unknown,
}

/// The comparison has found that the partition has, or has released, all records of a stray.
struct RedundantStray;

impl Proof for RedundantStray {}

/// What is kept of a stray between rounds.
#[derive(Default)]
struct Progress {
    partition: Option<PartitionId>,
    cursor: DirCursor,
    comparison: Comparison,
    /// When the stray last failed to be read, and the pause since.
    failure: Option<(Instant, Duration)>,
}

/// A listing of the drives that the task has yet to take.
#[derive(Default)]
pub(crate) struct Listing {
    dirs: RefCell<Option<Vec<PathBuf>>>,
    changed: Notify,
}

/// The unconfirmed strays of a node.
pub(crate) struct UnconfirmedStrays {
    pub shard: ShardContext,
    pub images: Images,
    pub membership: Membership,
    pub log_store: Rc<LogStore>,
    pub committed: Rc<CommittedReader>,
    pub listing: Listing,
}

impl UnconfirmedStrays {
    /// Replaces the directories to be examined.
    pub fn set(&self, dirs: Vec<PathBuf>) {
        self.listing.dirs.replace(Some(dirs));
        self.listing.changed.notify_one();
    }

    pub async fn run_loop(self: Rc<Self>) {
        let mut pending: BTreeMap<PathBuf, Progress> = BTreeMap::new();
        loop {
            if let Some(dirs) = self.listing.dirs.take() {
                let mut known = std::mem::take(&mut pending);
                for dir in dirs {
                    let progress = known.remove(&dir).unwrap_or_default();
                    pending.insert(dir, progress);
                }
            }
            if pending.is_empty() {
                self.listing.changed.notified().await;
                continue;
            }

            // A directory may have been listed while its files were still being moved into it.
            let is_idle = |there: Rc<Self>| async move { !there.log_store.is_setting_aside() };
            if self.all_shards(is_idle).await {
                for (dir, mut progress) in std::mem::take(&mut pending) {
                    if !self.resolve_if_due(&dir, &mut progress).await {
                        pending.insert(dir, progress);
                    }
                    yield_if_slice_used().await;
                }
            }
            sleep(ROUND_INTERVAL).await;
        }
    }

    /// Like [`UnconfirmedStrays::resolve`], but spares a drive that has failed to read the stray.
    async fn resolve_if_due(&self, dir: &Path, progress: &mut Progress) -> bool {
        if progress.failure.is_some_and(|(at, pause)| at.elapsed() < pause) {
            return false;
        }

        let failure = progress.failure.take();
        self.resolve(dir, progress).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "failed to examine a stray directory; will retry");
            let pause = failure.map_or(RETRY_AFTER.start, |(_, pause)| pause * 2);
            progress.failure = Some((Instant::now(), pause.min(RETRY_AFTER.end)));
            false
        })
    }

    /// Deletes or confirms a stray, and returns whether it could do either.
    async fn resolve(&self, dir: &Path, progress: &mut Progress) -> Result<bool, LogError> {
        match self.examine(dir, progress).await? {
            Finding::Unknown => return Ok(false),
            Finding::Lost => self.log_store.confirm_stray(dir).await?,
            Finding::Redundant => {
                let deletion = RenameReason::deletion(RedundantStray);
                self.log_store.dispose_of(&[dir.to_owned()], deletion).await?;
                tracing::info!(dir = %dir.display(), "deleting a stray directory that is redundant");
            }
        }
        Ok(true)
    }

    async fn examine(&self, dir: &Path, progress: &mut Progress) -> Result<Finding, LogError> {
        if progress.partition.is_none() {
            progress.partition = partition_of_stray(dir).await?;
        }
        let Some(id) = progress.partition else { return Ok(Finding::Redundant) };
        if is_deleted(&self.images.current(), id.topic) {
            return Ok(Finding::Redundant);
        }

        let Progress { cursor, comparison, .. } = progress;
        let mut source = None;
        let mut began = Instant::now();
        while began.elapsed() < TURN_MAX {
            let Some(offset) = comparison.wanted() else {
                match cursor.next(dir).await? {
                    Some(parts) => comparison.extend(parts),
                    None => return Ok(Finding::Redundant),
                }
                continue;
            };

            if source.is_none() {
                source = self.committed.source_of(id).await;
                // A silent peer must not use up the turn.
                began = Instant::now();
            }
            let Some(source) = &source else { return Ok(Finding::Unknown) };

            let committed = self.committed.read(id, source, offset).await;
            let rules = self.rules(dir, id);
            let compared = match committed {
                Committed::StartsAt(start) if self.may_lack_upload(dir, id, start).await? => {
                    Err(Differs)
                }
                Committed::StartsAt(start) => {
                    comparison.release_before(start);
                    Ok(())
                }
                Committed::Batches(found) => {
                    found.iter().try_for_each(|found| comparison.accept(found, rules))
                }
                Committed::End if comparison.is_at_invalid_bytes() => comparison.accept_end(rules),
                Committed::End | Committed::Unknown => return Ok(Finding::Unknown),
                Committed::Corrupt => Err(Differs),
            };
            if compared.is_err() {
                return Ok(Finding::Lost);
            }
            yield_if_slice_used().await;
        }
        Ok(Finding::Unknown)
    }

    fn rules(&self, dir: &Path, id: PartitionId) -> Rules {
        let image = self.images.current();
        let may_have_forked = image.unclean.has_affected(id.topic) || image.may_have_lost_topics();
        let topic = image.topic_by_id(id.topic);
        let is_compacted = topic.is_some_and(|it| it.config.cleanup_policy.compact);
        let name = dir.file_name().unwrap_or_default().to_string_lossy();

        Rules {
            // A replica that has lost its sources fills their offsets as compaction would.
            may_compact: is_compacted && self.membership.has_other_replicas(id) && !may_have_forked,
            is_replaceable: name.starts_with(UNCOMMITTED_PREFIX) && !may_have_forked,
            may_have_forked,
        }
    }

    /// Whether the offsets before `log_start` went to the object store, and the stray has a segment
    /// there that is marked as unrepairable. The upload may have skipped its records.
    async fn may_lack_upload(
        &self,
        dir: &Path,
        id: PartitionId,
        log_start: i64,
    ) -> Result<bool, LogError> {
        let image = self.images.current();
        if !image.topic_by_id(id.topic).is_some_and(|it| it.config.wants_cold_log()) {
            return Ok(false);
        }

        let marked = Holes::marked_in(dir).await.map_err(|error| unreadable(dir, &error))?;
        Ok(marked.first().is_some_and(|offsets| offsets.start < log_start))
    }
}

/// `None` if a crash left the stray without its topic's id. Nothing is truncated before that is
/// written.
async fn partition_of_stray(dir: &Path) -> Result<Option<PartitionId>, LogError> {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    if let Some(id) = name.rsplit_once('.').and_then(|(source, _)| partition_of_spill(source)) {
        return Ok(Some(id));
    }

    let topic = match owner_of_dir(dir).await? {
        DirOwner::Topic(topic) => TopicId(topic),
        DirOwner::Unfinished(_) => return Ok(None),
        DirOwner::Unknown => {
            let path = dir.join(PARTITION_METADATA);
            if !fs::exists(&path).await.map_err(|error| unreadable(&path, &error))? {
                return Ok(None);
            }
            // No topic has this id, so a stray with a corrupt file stays.
            TopicId([0; 16])
        }
    };

    // No partition has this index, so a stray that was renamed stays.
    Ok(Some(PartitionId { topic, index: index_of_stray(&name).unwrap_or(-1) }))
}

impl Sharded for UnconfirmedStrays {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

#[cfg(test)]
mod tests;
