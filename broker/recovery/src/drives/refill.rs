//! Decides whether an offline replica can be rebuilt, and on which drive.
//!
//! A replica on a failed drive waits: the drive may only be unmounted. Once the drive is retired,
//! or a move is requested, the replica starts empty on another drive and the rebuild copies it from
//! the other replicas.

use std::rc::Rc;

use context::drives::DriveLease;
use context::{Images, ShardContext};
use local_store::log::LogError;
use replica::{Discard, Membership, OfflineLog, Partition, ReplicaShard};
use runtime::Mutant;

use super::leftovers::Leftovers;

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

/// Chooses the drive on which an offline replica is rebuilt.
pub(crate) struct Refill {
    leftovers: Rc<Leftovers>,
    shard: ShardContext,
    images: Images,
    membership: Membership,
}

impl Refill {
    pub(crate) fn new(replicas: &ReplicaShard, leftovers: &Rc<Leftovers>) -> Rc<Refill> {
        Rc::new(Refill {
            leftovers: leftovers.clone(),
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            membership: replicas.membership.clone(),
        })
    }

    /// Assigns the replica to another drive if that is due. The caller then writes a checkpoint
    /// before it reopens the log.
    pub(crate) fn prepare_rebuild(&self, log: &OfflineLog) -> Result<Readiness, LogError> {
        let (drives, partition, spill) = (&self.shard.node.drives, log.partition(), log.spill()?);
        if !drives.is_several() {
            return Ok(Readiness::Ready);
        }
        let returned = drives.find(Some(partition.drive().id));
        if partition.drive().is_retired() && returned.is_online() {
            log.return_to(DriveLease::new(returned))?;
        }
        if !spill.drive.is_online() {
            return Ok(if spill.drive.is_retired() { Readiness::Lost } else { Readiness::Waiting });
        }
        let drive = partition.drive();
        let (log_start, spill_start) =
            (partition.state().log_start_offset(), spill.summary().start_offset);
        let synced_end = partition.log_summary().synced_end;
        let (has_source, is_last) = self.other_replicas(partition);
        let discards = is_last && self.images.settings().drives.discards_lost;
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
        if (drive.is_retired() && (can_restart || discards)) || (is_moving && can_restart) {
            if !can_restart {
                tracing::error!(
                    partition = partition.name(), offsets = ?lost,
                    "discarding the records that were on a lost drive"
                );
                log.give_up_spill(&spill, lost_end);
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
            self.restart_elsewhere(log, start)?;
            return Ok(Readiness::Ready);
        }
        // A spill log that was restarted on another drive may have left a gap.
        let has_gap = !self.membership.has_other_replicas(partition.id)
            && synced_end.max(log_start) < spill_start;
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

    /// Restarts the segments at `restart_at`: on the requested drive, else on the replacement, else
    /// anywhere.
    fn restart_elsewhere(&self, log: &OfflineLog, restart_at: i64) -> Result<(), LogError> {
        let partition = log.partition();
        let old = partition.drive();
        let drive = self.shard.node.drives.place(partition.id, Some(&old.path));
        tracing::info!(partition = partition.name(), dir = %drive.path.display(), "refilling a replica");
        self.shard.node.drives.note_switched(partition.id, old.id, drive.id);
        if old.is_online() {
            self.leftovers.note(partition.id, old);
        }
        log.discard(Discard::OnAnotherDrive { restart_at, drive })
    }
}
