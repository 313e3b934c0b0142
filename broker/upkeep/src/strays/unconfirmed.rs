//! Confirms or deletes the strays whose records the partition's replicas are expected to have.
//!
//! A replica's files may reach beyond its WAL because a copy was interrupted, or because the WALs of
//! all replicas were put back to a backup. The node cannot tell which when it truncates them, and
//! leader epochs do not help: terms are reused after a rollback. The same doubt concerns a directory
//! that the metadata places elsewhere at a start, and the segments of a stale replica. Such records
//! become an *unconfirmed* stray, whose first and last batch are compared with the committed ones:
//!
//! - If the partition has both and no hole between them, or has released them, the stray is
//!   deleted.
//! - If it has another batch in the place of one, or no replica can read some of the stray's
//!   records, the stray stays for an operator. `marked.rs` checks its unrepairable segments.
//! - `torn.rs` compares a stray whose last batch cannot be found.
//! - A stray of uncommitted Raft entries yields to the batches of a later leader, as those entries
//!   would have.
//! - Until it has reached their offsets, the stray is listed like any other.
//!
//! Lives on: the metadata shard, one task. The names on the drives are the only durable state.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use cluster::{CheckpointedEnds, Peers};
use context::{Images, Router, ShardContext, Sharded};
use local_store::log::{HoleKind, Holes, LogError, LogStore, Proof, ReadRequest, RenameReason};
use metadata::{PartitionId, TopicId};
use record::BatchHeader;
use replica::{
    Membership, Obsolete, OnlineLog, OtherSources, PartitionReader, Partitions, ReadError,
    is_deleted,
};
use runtime::sync::Notify;
use runtime::task::yield_if_slice_used;
use runtime::time::sleep;

use super::marked::{MarkedOffsets, read_chunk};
use super::sample::{Batches, Sample, read_sample, read_valid_batches};
use super::torn::TornCopy;
use crate::log_start_peers::{REPLICA_WAIT_MAX, log_start_of_peers};

/// Short, so that new records at a stray's offsets are seen before they are compacted or deleted.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);

/// What the committed log shows about records in a stray. Of several, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Finding {
    /// The partition has them, or has released them.
    Redundant,
    Unknown,
    /// The partition has continued without them.
    Lost,
}

/// The comparison has found that the partition has, or has released, all records of a stray.
struct RedundantStray;

impl Proof for RedundantStray {}

/// What is kept of a stray between rounds.
struct Contents {
    batches: Batches,
    marked: MarkedOffsets,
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
    pub partitions: Partitions,
    pub membership: Membership,
    pub log_store: Rc<LogStore>,
    pub reader: Rc<PartitionReader>,
    pub read_fallback: OtherSources,
    pub peers: Rc<Peers>,
    pub listing: Listing,
}

impl UnconfirmedStrays {
    /// Replaces the directories to be examined.
    pub fn set(&self, dirs: Vec<PathBuf>) {
        self.listing.dirs.replace(Some(dirs));
        self.listing.changed.notify_one();
    }

    pub async fn run_loop(self: Rc<Self>) {
        let mut pending: BTreeMap<PathBuf, Option<Contents>> = BTreeMap::new();
        loop {
            if let Some(dirs) = self.listing.dirs.take() {
                let mut known = std::mem::take(&mut pending);
                for dir in dirs {
                    let contents = known.remove(&dir).flatten();
                    pending.insert(dir, contents);
                }
            }
            if pending.is_empty() {
                self.listing.changed.notified().await;
                continue;
            }
            // A directory may have been listed while its files were still being moved into it.
            let is_idle = |there: Rc<Self>| async move { !there.log_store.is_setting_aside() };
            if self.all_shards(is_idle).await {
                for (dir, mut contents) in std::mem::take(&mut pending) {
                    let resolved = self.resolve(&dir, &mut contents).await;
                    if let Err(error) = &resolved {
                        tracing::debug!(%error, "failed to examine a stray directory; will retry");
                    }
                    if !matches!(resolved, Ok(true)) {
                        pending.insert(dir, contents);
                    }
                    yield_if_slice_used().await;
                }
            }
            sleep(ROUND_INTERVAL).await;
        }
    }

    /// Deletes or confirms a stray, and returns whether it could do either.
    async fn resolve(
        self: &Rc<Self>,
        dir: &Path,
        contents: &mut Option<Contents>,
    ) -> Result<bool, LogError> {
        let Contents { batches, marked } = match contents {
            Some(known) => known,
            None => {
                let batches = read_sample(dir).await?;
                let Ok(marked) = MarkedOffsets::of(dir).await else { return Ok(false) };
                contents.insert(Contents { batches, marked })
            }
        };
        let finding = match batches {
            &mut Batches::Sampled(sample) => {
                let of_marked = self.examine_marked(sample.id, marked).await;
                of_marked.max(self.examine(dir, sample).await)
            }
            Batches::Unreadable(id, torn) => {
                let of_marked = self.examine_marked(*id, marked).await;
                let Some(finding) = self.examine_torn(dir, *id, torn).await else {
                    *batches = read_valid_batches(dir, *id).await?;
                    return Ok(false);
                };
                of_marked.max(finding)
            }
            Batches::None if marked.first().is_none() => Finding::Redundant,
            Batches::None | Batches::Hidden => Finding::Lost,
        };
        match finding {
            Finding::Unknown => return Ok(false),
            Finding::Lost => self.log_store.confirm_stray(dir).await?,
            Finding::Redundant => {
                self.log_store
                    .dispose_of(&[dir.to_owned()], RenameReason::deletion(RedundantStray))
                    .await?;
                tracing::info!(dir = %dir.display(), "deleting a stray directory that is redundant");
            }
        }
        Ok(true)
    }

    async fn examine_marked(&self, id: PartitionId, marked: &mut MarkedOffsets) -> Finding {
        let Some(first) = marked.first() else { return Finding::Redundant };
        let log_start = log_start_of_peers(&self.peers, id).await.map(|it| it.end_offset());
        let image = self.images.current();
        let Some(topic) = image.topic_by_id(id.topic) else {
            let is_deleted = is_deleted(&image, id.topic);
            return if is_deleted { Finding::Redundant } else { Finding::Unknown };
        };
        // Other records may have taken the offsets of hidden batches, which cannot be compared.
        let may_differ = !self.is_one_history(id.topic);
        match log_start {
            _ if may_differ || !self.membership.has_other_replicas(id) => Finding::Lost,
            None => Finding::Unknown,
            // The upload may have skipped them.
            Some(start) if start > first && topic.config.wants_cold_log() => Finding::Lost,
            Some(start) => marked.search(&self.read_fallback, id, start).await,
        }
    }

    /// `None` if the stray's bytes cannot be compared with the partition's.
    async fn examine_torn(
        self: &Rc<Self>,
        dir: &Path,
        id: PartitionId,
        torn: &mut TornCopy,
    ) -> Option<Finding> {
        let image = self.images.current();
        let Some(placement) = image.placement_by_id(id) else {
            let is_deleted = is_deleted(&image, id.topic);
            return Some(if is_deleted { Finding::Redundant } else { Finding::Lost });
        };
        if self.peers.other_replicas(id).is_empty() {
            return Some(Finding::Lost);
        }
        // Two replicas with lost ranges would each take the other's stray for the proof.
        let has_lost_range = move |there: Rc<Self>| async move {
            let own = there.partitions.get(id);
            own.is_none_or(|it| it.known_holes().of(HoleKind::Lost).next().is_some())
        };
        if placement.replicas.contains(&image.node)
            && self.on(placement.shard, has_lost_range).await
        {
            return Some(Finding::Unknown);
        }
        let Some(start) = log_start_of_peers(&self.peers, id).await else {
            return Some(Finding::Unknown);
        };
        torn.search(dir, &self.read_fallback, id, start.end_offset(), self.may_compact(id)).await
    }

    /// Whether compaction explains a difference between a stray and the partition.
    fn may_compact(&self, id: PartitionId) -> bool {
        let image = self.images.current();
        // A replica that has lost its sources fills their offsets as compaction would.
        image.topic_by_id(id.topic).is_some_and(|it| it.config.cleanup_policy.compact)
            && self.membership.has_other_replicas(id)
            && self.is_one_history(id.topic)
    }

    /// Whether no other records can have taken the offsets of the topic's committed ones.
    fn is_one_history(&self, topic: TopicId) -> bool {
        let image = self.images.current();
        !image.unclean.has_affected(topic) && !image.may_have_lost_topics()
    }

    async fn examine(self: &Rc<Self>, dir: &Path, mut sample: Sample) -> Finding {
        let (id, image) = (sample.id, self.images.current());
        let Some(placement) = image.placement_by_id(id) else {
            return if is_deleted(&image, id.topic) {
                Finding::Redundant
            } else {
                Finding::Unknown
            };
        };
        sample.is_replaceable &= self.is_one_history(id.topic);
        let may_compact = self.may_compact(id);
        if placement.replicas.contains(&image.node) {
            let ask = move |there: Rc<Self>| there.examine_here(sample, may_compact);
            return self.on(placement.shard, ask).await;
        }
        let log_start = log_start_of_peers(&self.peers, id).await.map_or(0, |it| it.end_offset());
        let mut finding = Finding::Redundant;
        for kept in [sample.first, sample.last].iter().filter(|it| it.next_offset() > log_start) {
            let offset = kept.last_offset();
            let request =
                ReadRequest { offset, bytes_max: 1, min_one_batch: true, offset_end: i64::MAX };
            let read = self.read_fallback.read(id, request, ReadError::Storage).await;
            let found = read.ok().and_then(|read| BatchHeader::parse(&read.bytes).ok());
            finding = finding.max(sample.compare(kept, found.as_ref(), may_compact));
        }
        let offsets = sample.start_offset.max(log_start)..sample.last.next_offset();
        finding.max(self.search_peers_for_holes(dir, id, offsets).await)
    }

    /// Reads those of a stray's offsets that no replica reports as checkpointed without a hole.
    /// Waiting for such a report would not do: a replica forgets corruption when it restarts.
    async fn search_peers_for_holes(
        &self,
        dir: &Path,
        id: PartitionId,
        offsets: Range<i64>,
    ) -> Finding {
        let mut offset = offsets.start;
        for peer in self.peers.other_replicas(id) {
            let ends = self.peers.call_remote(peer, CheckpointedEnds(vec![id]), REPLICA_WAIT_MAX);
            offset = ends.await.unwrap_or_default().into_iter().flatten().fold(offset, i64::max);
        }
        let Ok(own_holes) = Holes::in_dir(dir).await else { return Finding::Unknown };
        while offset < offsets.end {
            if let Some(hole) =
                own_holes.of(HoleKind::Placeholder).find(|hole| hole.contains(&offset))
            {
                offset = hole.end;
                continue;
            }
            if self.peers.other_replicas(id).is_empty() {
                return Finding::Unknown;
            }
            match read_chunk(&self.read_fallback, id, offset).await {
                Ok(read) => offset = read.next_offset,
                Err(finding) => return finding,
            }
        }
        Finding::Redundant
    }

    /// Compares with this shard's replica, which must also have no hole between the two batches.
    async fn examine_here(self: Rc<Self>, sample: Sample, may_compact: bool) -> Finding {
        let Some(Ok(log)) = self.partitions.get(sample.id).as_ref().map(OnlineLog::of) else {
            return Finding::Unknown;
        };
        let partition = log.partition();
        // Reads of a lost range may come from this very stray, even from beyond a corrupt batch.
        let may_be_needed =
            || partition.known_holes().of(HoleKind::Lost).any(|it| it.end > sample.start_offset);
        if may_be_needed() {
            return Finding::Unknown;
        }
        let log_start = partition.local_start_offset();
        let mut finding = Finding::Redundant;
        for kept in [sample.first, sample.last].iter().filter(|it| it.next_offset() > log_start) {
            let read = self.reader.read_committed_batches(sample.id, kept.last_offset(), 1).await;
            let found = read.ok().and_then(|read| BatchHeader::parse(read.first()?).ok());
            finding = finding.max(sample.compare(kept, found.as_ref(), may_compact));
        }
        let offsets = sample.start_offset..sample.last.next_offset();
        if finding == Finding::Redundant
            && (!log.is_copy_of(offsets, &self.membership).await || may_be_needed())
        {
            return Finding::Unknown;
        }
        finding
    }
}

impl Sharded for UnconfirmedStrays {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

#[cfg(test)]
mod tests;
