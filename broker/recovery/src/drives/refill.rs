//! Decides whether an offline replica can be rebuilt, and on which drive.
//!
//! A replica on a failed drive waits: the drive may only be unmounted. Once the drive is retired,
//! or a move is requested, the replica starts empty on another drive and the rebuild copies it from
//! the other replicas. If none has them, it gives up records only with
//! `millrace.log.dirs.discard.lost`, and only those that no stray supplies. Of several such
//! replicas, the one with the best strays is rebuilt first, and the others copy from it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

use cluster::ClusterShard;
use context::drives::DriveLease;
use context::{Images, ShardContext};
use local_store::log::{FoundBatches, LogError};
use replica::{
    Membership, Obsolete, OfflineLog, Partition, Spill, SpillObsolete, first_supplied_by_strays,
};
use runtime::Mutant;

use super::leftovers::Leftovers;
use super::stray_peers::StrayPeers;
use crate::copy::CopyError;

/// Whether a rebuild may begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    Ready,
    /// A drive or another replica has to come back first.
    Waiting,
    /// No drive that the cluster still uses has its records.
    Lost,
}

/// The log message for [`Readiness::Lost`].
pub(crate) const LOST: &str = "its records were on a drive that was replaced or removed, and no \
    other replica has them; restore that drive; if it is gone for good, save the topic's \
    backup with `millrace restore --suffix` if it has one, and then set \
    millrace.log.dirs.discard.lost=true to continue without them";

/// Why offsets are not given up although an operator has allowed it.
const STRAYS_UNKNOWN: &str = "a stray or an unused spill log may have its missing records, and \
    cannot be searched; if this persists, repair or remove that directory";

/// The end of the records that `millrace.log.dirs.discard.lost` gives up.
struct Discarded(i64);

impl SpillObsolete for Discarded {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

/// The offset before which records are deleted, in the cold log, or given up by an operator.
struct RefillStart(i64);

impl Obsolete for RefillStart {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

/// What the strays have of the records that a replica would give up.
pub(crate) struct StraySearch {
    offsets: Range<i64>,
    /// The base offset of the first batch that they supply.
    first: Option<i64>,
    /// The strays of another replica's node are better.
    has_better_peer: bool,
}

/// Chooses the drive on which an offline replica is rebuilt.
pub(crate) struct Refill {
    /// The spill logs of the replicas whose discarding is left to their rebuild.
    partly_discarded: RefCell<BTreeSet<Rc<PathBuf>>>,
    leftovers: Rc<Leftovers>,
    stray_peers: Rc<StrayPeers>,
    shard: ShardContext,
    images: Images,
    membership: Membership,
}

impl Refill {
    pub(crate) fn new(cluster: &ClusterShard, leftovers: &Rc<Leftovers>) -> Rc<Refill> {
        let replicas = &cluster.replicas;
        Rc::new(Refill {
            partly_discarded: RefCell::default(),
            leftovers: leftovers.clone(),
            stray_peers: StrayPeers::new(cluster),
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            membership: replicas.membership.clone(),
        })
    }

    /// Searches the strays for the records that [`Refill::prepare_rebuild`] would give up.
    pub(crate) async fn search_strays(&self, log: &OfflineLog) -> Result<StraySearch, CopyError> {
        let offsets = self.offsets_at_risk(log)?;
        let own = self.stray_peers.supply(log.partition(), offsets.clone()).await;
        let own = own.map_err(|_| CopyError::Invalid(STRAYS_UNKNOWN.to_owned()))?;
        let has_better_peer = self.stray_peers.any_is_better(log.partition().id, &offsets, own);
        let has_better_peer = has_better_peer.await.map_err(|node| {
            CopyError::Invalid(format!(
                "node {} may have its missing records in a stray, and cannot search for them; \
                 start that node, or see its log",
                node.0
            ))
        })?;
        Ok(StraySearch { offsets, first: own.map(|it| it.first), has_better_peer })
    }

    /// The base offset of the first batch within `offsets` that a stray supplies.
    pub(crate) async fn first_in_strays(
        &self,
        partition: &Partition,
        offsets: Range<i64>,
    ) -> Result<Option<i64>, CopyError> {
        Ok(self.supplied(partition, offsets).await?.first().map(|(first, _)| first.base_offset))
    }

    async fn supplied(
        &self,
        partition: &Partition,
        offsets: Range<i64>,
    ) -> Result<FoundBatches, CopyError> {
        if offsets.is_empty() {
            return Ok(Vec::new());
        }
        let found = first_supplied_by_strays(&self.shard.node, partition, offsets).await;
        found.map_err(|_| CopyError::Invalid(STRAYS_UNKNOWN.to_owned()))
    }

    /// The batches with which a replica without a source continues within a `gap` whose first batch
    /// no stray has supplied. Without any, it may skip the whole gap.
    pub(crate) async fn batches_after_loss(
        &self,
        partition: &Partition,
        gap: Range<i64>,
    ) -> Result<FoundBatches, CopyError> {
        if self.needs_consent(partition) && !self.images.settings().drives.discards_lost {
            return Err(CopyError::Invalid(LOST.to_owned()));
        }
        let found = self.supplied(partition, gap.clone()).await?;
        // Only this search finds batches below the purge offset.
        let purged = partition.state().purge().offset();
        match found
            .first()
            .is_some_and(|(first, _)| (purged..=gap.start).contains(&first.base_offset))
        {
            true => Err(CopyError::Invalid(STRAYS_UNKNOWN.to_owned())),
            false => Ok(found),
        }
    }

    /// Whether an operator has given up those lost ranges of this spill log that no stray supplies.
    /// A restart forgets that, and the ranges then stay lost.
    pub(crate) fn has_discarded(&self, spill: &Spill) -> bool {
        self.partly_discarded.borrow().contains(&spill.dir())
    }

    /// Whether an operator has given up lost records, and all other replicas are offline.
    pub(crate) fn may_discard(&self, partition: &Partition) -> bool {
        self.images.settings().drives.discards_lost && self.other_replicas(partition).1
    }

    /// Whether the replica's missing records can only be on another drive of this node.
    fn needs_consent(&self, partition: &Partition) -> bool {
        self.shard.node.drives.is_several() && !self.membership.has_other_replicas(partition.id)
    }

    /// The offsets that a replica lacks, if the next step depends on whether strays have them.
    fn offsets_at_risk(&self, log: &OfflineLog) -> Result<Range<i64>, LogError> {
        let (partition, spill_start) = (log.partition(), log.spill()?.summary().start_offset);
        let (state, drive) = (partition.state(), partition.drive());
        let discards = self.may_discard(partition);
        Ok(if drive.is_retired() && discards {
            let start = state.cold_end().unwrap_or(0).max(state.log_start_offset());
            start..spill_start.max(state.lost_ranges().end_offset())
        } else if drive.is_online() && !discards && self.needs_consent(partition) {
            partition.log_summary().synced_end.max(state.log_start_offset())..spill_start
        } else {
            0..0
        })
    }

    /// Assigns the replica to another drive if that is due. The caller then writes a checkpoint
    /// before it reopens the log.
    pub(crate) fn prepare_rebuild(
        &self,
        log: &OfflineLog,
        strays: &StraySearch,
    ) -> Result<Readiness, LogError> {
        let (drives, partition, spill) = (&self.shard.node.drives, log.partition(), log.spill()?);
        if !drives.is_several() {
            return Ok(Readiness::Ready);
        }
        let returned = drives.find(Some(partition.drive().id));
        if partition.drive().is_retired() && returned.is_online() {
            log.return_to(DriveLease::new(returned, partition.id.topic))?;
        }
        if !spill.drive.is_online() {
            return Ok(if spill.drive.is_retired() { Readiness::Lost } else { Readiness::Waiting });
        }
        if strays.offsets != self.offsets_at_risk(log)? {
            return Ok(Readiness::Waiting);
        }
        let drive = partition.drive();
        let (log_start, spill_start) =
            (partition.state().log_start_offset(), spill.summary().start_offset);
        let synced_end = partition.log_summary().synced_end;
        let (has_source, is_last) = self.other_replicas(partition);
        let discards = self.may_discard(partition);
        let target = drives.relocation_of(partition.id).map(|it| drives.find(Some(it.to)));
        let is_moving = target.is_some_and(|target| target.is_online() && target.id != drive.id);
        // Records that are in the object store are not lost with the segments.
        let remote_end = partition.state().cold_end();
        // The spill log has only the headers of a lost range.
        let lost_end = match partition.state().lost_ranges().end_offset() {
            _ if Mutant::RefillIgnoresLostRange.is_on() => spill_start,
            end if end > spill.summary().end_offset && drive.is_retired() && !has_source => {
                return Ok(Readiness::Waiting);
            }
            end => end.max(spill_start),
        };
        let lost = remote_end.unwrap_or(0).max(log_start).min(lost_end)..lost_end;
        let can_restart = has_source || lost.is_empty();
        if !can_restart && strays.has_better_peer {
            return Ok(Readiness::Waiting);
        }
        if (drive.is_retired() && (can_restart || discards)) || (is_moving && can_restart) {
            // The rebuild takes the rest from the strays, and skips only what they lack.
            let kept_from = strays.first.filter(|_| !can_restart).unwrap_or(i64::MAX);
            if kept_from < lost_end {
                self.partly_discarded.borrow_mut().insert(spill.dir());
            }
            if !can_restart && kept_from > lost.start {
                let end = lost_end.min(kept_from);
                tracing::error!(
                    partition = partition.name(), offsets = ?(lost.start..end),
                    "discarding the records that were on a lost drive"
                );
                log.give_up_spill(&spill, &Discarded(end));
            }
            let spill_start = spill.summary().start_offset;
            let start = match remote_end {
                _ if Mutant::ReplacementNotRefilled.is_on() => spill_start,
                _ if has_source => 0,
                // The local log must continue the remote one, so the rebuild fills the gap.
                Some(_) if !self.membership.has_other_replicas(partition.id) => {
                    lost.start.min(spill_start)
                }
                _ => spill_start,
            };
            self.restart_elsewhere(log, &RefillStart(start.min(kept_from)))?;
            return Ok(Readiness::Ready);
        }
        // A spill log that was restarted on another drive may have left a gap.
        let has_gap = !self.membership.has_other_replicas(partition.id)
            && synced_end.max(log_start) < spill_start
            && strays.first.is_none_or(|first| first > strays.offsets.start);
        if drive.is_retired() || (has_gap && drive.is_online() && !discards) {
            return Ok(if is_last { Readiness::Lost } else { Readiness::Waiting });
        }
        // On a full drive the copy would only use up the reserve, unless it replaces expired
        // segments.
        let lacks_space = drive.is_full() && has_source && synced_end >= log_start;
        Ok(if drive.is_online() && !lacks_space { Readiness::Ready } else { Readiness::Waiting })
    }

    /// Whether another replica is in sync, and whether all others are known to be offline.
    fn other_replicas(&self, partition: &Partition) -> (bool, bool) {
        let image = self.images.current();
        let Some(placement) = image.placement_by_id(partition.id) else { return (false, false) };
        let mut others = placement.replicas.iter().filter(|node| **node != image.node);
        (
            placement.in_sync.iter().any(|node| *node != image.node && image.is_live(*node)),
            others.all(|node| image.offline.contains(*node, partition.id)),
        )
    }

    /// Restarts the segments at `start`: on the requested drive, else on the replacement, else
    /// anywhere.
    fn restart_elsewhere(&self, log: &OfflineLog, start: &RefillStart) -> Result<(), LogError> {
        let partition = log.partition();
        let old = partition.drive();
        let drive = self.shard.node.drives.place(partition.id, Some(&old.path));
        tracing::info!(partition = partition.name(), dir = %drive.path.display(), "refilling a replica");
        self.shard.node.drives.note_switched(partition.id, old.id, drive.id);
        if old.is_online() {
            self.leftovers.note(partition.id, old);
        }
        log.restart_on(drive, start)
    }
}
