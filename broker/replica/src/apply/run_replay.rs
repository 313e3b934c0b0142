//! Reads runs back from their segments at startup, before their Raft groups start: a leader may have
//! to send them to other replicas.
//!
//! A run that is missing or corrupt is never applied or sent. Once the metadata is known:
//!
//! | its partition | the entry |
//! |---|---|
//! | is deleted, or in another group | becomes a barrier for that metadata, with which every replica skips the batches anyway |
//! | is in this group | is dropped with all later ones, until a leader or a survey supplies it (`lost_run.rs`) |
//! | the same, but no other replica is left | becomes a stub; below format version 13, a run with corrupt batches |

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use context::ShardContext;
use context::drives::{Drive, Drives};
use futures_util::future::join_all;
use local_store::log::{LogError, LostRange, SegmentPosition, UncommittedExtents, read_extent};
use metadata::{FormatVersion, Image, PartitionId, RaftGroupId};
use raft_group::{EntryKind, RaftIndex, RecoveredGroup, Term};
use runtime::Mutant;

use crate::extents::state::ShardExtents;
use crate::format::run_ref::RunRef;
use crate::partitions::partition::Partition;
use crate::startup::recovered_logs::{RecoveredLog, RecoveredLogs, checkpointed_drive};

/// The most extents that are read back at a time.
pub(super) const CONCURRENT_READS_MAX: usize = 16;

/// Where the last run of a partition ends.
struct RunsEnd {
    position: SegmentPosition,
    offset: i64,
    term: Term,
    /// The runs of earlier terms were committed before a later one was written.
    uncommitted: UncommittedExtents,
}

impl RunsEnd {
    /// The end after one more run.
    fn after(earlier: Option<&RunsEnd>, term: Term, RunRef { extent, .. }: &RunRef) -> RunsEnd {
        let (first, _) = &extent.headers[0];
        let (base_offset, leader_epoch) = (first.base_offset, first.partition_leader_epoch);
        let uncommitted = (earlier.filter(|it| it.term == term))
            .map_or(UncommittedExtents { base_offset, leader_epoch }, |it| it.uncommitted);
        RunsEnd { position: extent.end(), offset: extent.end_offset(), term, uncommitted }
    }
}

/// The runs and stubs of one partition in a recovered Raft log.
#[derive(Default)]
pub(super) struct RecoveredRuns {
    end: Option<RunsEnd>,
    /// The batches of stubs and lost runs. The files may have their last copy after all.
    lost: Vec<LostRange>,
}

impl RecoveredRuns {
    fn add_lost(&mut self, run: &RunRef) {
        self.lost.extend(run.extent.headers.iter().map(|(header, _)| LostRange::of(header)));
    }

    /// Protects the runs of a partition that was just opened from truncation.
    pub fn restore(self, partition: &Partition, extents: &ShardExtents) {
        self.lost.into_iter().for_each(|range| partition.log.protect(range));
        let Some(RunsEnd { position, offset, term, uncommitted }) = self.end else { return };
        partition.log.restore_replicated_extent(position, offset, uncommitted);
        extents.terms.written(partition.state.borrow().group(), partition.id, term);
    }
}

/// Why a run could not be read back.
#[derive(Debug, thiserror::Error)]
pub(super) enum Loss {
    #[error(transparent)]
    Unreadable(LogError),
    #[error("no valid batch at offset {offset}")]
    Corrupt { offset: i64 },
}

/// A run that could not be read back.
struct UnreadRun {
    index: RaftIndex,
    partition: PartitionId,
    payload: Bytes,
    dir: PathBuf,
    cause: String,
}

/// What the replay has found, until the groups are started.
#[derive(Default)]
pub(crate) struct RunReplayState {
    lost: RefCell<BTreeMap<RaftGroupId, Vec<UnreadRun>>>,
}

/// Recovers the runs that the WAL refers to.
pub(crate) struct RunReplay {
    pub shard: ShardContext,
    pub recovered: Rc<RecoveredLogs>,
    pub state: RunReplayState,
}

impl RunReplay {
    /// Resolves the references of a recovered group, except those to lost runs. Returns what the
    /// files of each partition may hold for it.
    ///
    /// # Errors
    /// No other replica is left, and a file on an online drive cannot be read. Its records may be
    /// intact.
    pub(super) async fn load(
        &self,
        group: &mut RecoveredGroup,
    ) -> Result<BTreeMap<PartitionId, RecoveredRuns>, LogError> {
        let mut runs = BTreeMap::<PartitionId, RecoveredRuns>::new();
        for (.., stub) in group.entries().filter(|(_, kind, _)| *kind == EntryKind::Stub) {
            let stub = RunRef::stored(stub);
            runs.entry(stub.extent.partition).or_default().add_lost(&stub);
        }
        let references = references(group);
        let drives = drives_of(&references, &self.shard.node.drives, &self.recovered.logs.borrow());
        for together in references.chunks(CONCURRENT_READS_MAX) {
            let reads = together.iter().map(|(.., it)| read(&drives[&it.extent.partition], it));
            for ((index, term, reference), read) in together.iter().zip(join_all(reads).await) {
                let (index, partition, (payload, loss)) =
                    (*index, reference.extent.partition, read);
                let own = runs.entry(partition).or_default();
                own.end = Some(RunsEnd::after(own.end.as_ref(), *term, reference));
                let drive = &drives[&partition];
                let cause = match loss {
                    None => {
                        group.resolve(index, EntryKind::Inline, payload);
                        continue;
                    }
                    Some(Loss::Unreadable(error)) if self.is_alone() && drive.is_online() => {
                        return Err(error);
                    }
                    Some(loss) => loss.to_string(),
                };
                own.add_lost(reference);
                let dir = drive.path.join(&reference.dir_name);
                let lost = UnreadRun { index, partition, payload, dir, cause };
                self.state.lost.borrow_mut().entry(group.raft_group).or_default().push(lost);
            }
        }
        Ok(runs)
    }

    fn is_alone(&self) -> bool {
        self.shard.node.is_recovering_alone.load(Ordering::Relaxed)
    }

    /// Decides about the lost runs of a group that is about to start with `image`. Returns whether
    /// it keeps any with corrupt batches.
    pub fn settle_lost(&self, group: &mut RecoveredGroup, image: &Image) -> bool {
        let id = group.raft_group;
        let mut keeps_any = false;
        let mut first_dropped = None;
        let stubs = BTreeMap::from_iter(group.references().map(|(at, _, to)| (at, to.clone())));
        for lost in self.state.lost.borrow_mut().remove(&id).unwrap_or_default() {
            let UnreadRun { index, partition, payload, dir, cause } = lost;
            let dir = dir.display();
            if let Some(barrier) = barrier_for(partition, id, image) {
                group.resolve(index, EntryKind::Control, barrier);
            } else if self.is_alone() || Mutant::LostExtentApplied.is_on() {
                tracing::error!(%dir, cause, "batches are lost; reads of them fail with CORRUPT_MESSAGE");
                if self.is_alone() && image.format_version() >= FormatVersion::V13 {
                    group.resolve(index, EntryKind::Stub, stubs[&index].clone());
                } else {
                    group.resolve(index, EntryKind::Inline, payload);
                    keeps_any = true;
                }
            } else if first_dropped.is_none() {
                tracing::warn!(
                    %dir, cause, raft_group = %id, %index,
                    "recent batches are not in their segment; fetching them from another replica"
                );
                first_dropped = Some(index);
            }
        }
        if let Some(index) = first_dropped {
            group.lose_entries_from(index);
        }
        keeps_any
    }
}

/// The payload that replaces a lost run, if its partition has left the group.
pub(super) fn barrier_for(id: PartitionId, group: RaftGroupId, image: &Image) -> Option<Bytes> {
    (image.group_of(id) != Some(group) && !Mutant::DeletedExtentAwaited.is_on())
        .then(|| Bytes::copy_from_slice(&image.index.to_le_bytes()))
}

/// Describes the runs of a recovered group that the drives have lost, one per partition.
pub async fn describe_lost_runs(
    drives: &Drives,
    logs: &BTreeMap<PartitionId, RecoveredLog>,
    group: &RecoveredGroup,
) -> Vec<(PartitionId, String)> {
    let (mut lost, references) = (BTreeMap::new(), references(group));
    let drives = drives_of(&references, drives, logs);
    for (.., reference) in references {
        if let (_, Some(loss)) = read(&drives[&reference.extent.partition], &reference).await {
            let described = || format!("{} ({loss})", reference.dir_name);
            lost.entry(reference.extent.partition).or_insert_with(described);
        }
    }
    lost.into_iter().collect()
}

fn references(group: &RecoveredGroup) -> Vec<(RaftIndex, Term, RunRef)> {
    group.references().map(|(index, term, to)| (index, term, RunRef::stored(to))).collect()
}

/// The drive of each partition that has a run.
fn drives_of(
    references: &[(RaftIndex, Term, RunRef)],
    drives: &Drives,
    logs: &BTreeMap<PartitionId, RecoveredLog>,
) -> BTreeMap<PartitionId, Arc<Drive>> {
    let mut found = BTreeMap::new();
    for id in references.iter().map(|(.., reference)| reference.extent.partition) {
        found.entry(id).or_insert_with(|| checkpointed_drive(drives, logs.get(&id)));
    }
    found
}

/// The payload of a run, and why it is lost if it is. A lost batch gets its header and no records.
pub(super) async fn read(drive: &Drive, reference: &RunRef) -> (Bytes, Option<Loss>) {
    let (dir, extent) = (drive.path.join(&reference.dir_name), &reference.extent);
    // A failed drive may hang, and the path of a retired one may lead to its replacement.
    let read = match drive.is_online() {
        true => read_extent(&dir, extent.start, extent.bytes()).await,
        false if drive.is_retired() => Ok(Bytes::new()),
        false => Err(LogError::Offline { dir }),
    };
    let (found, mut loss) = match read {
        Ok(found) => (found, None),
        Err(error) => (Bytes::new(), Some(Loss::Unreadable(error))),
    };
    let payload = reference.run_of(extent.batches(found).map(|(header, batch, is_intact)| {
        if !is_intact {
            loss.get_or_insert(Loss::Corrupt { offset: header.base_offset });
        }
        batch
    }));
    (payload, loss)
}
