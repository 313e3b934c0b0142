//! Chooses between an extent and the WAL. Pure: `queue.rs` gathers the facts and acts on the route.
//!
//! An extent costs a sync of its own, so extents average at least `millrace.extent.min.bytes`. A
//! smaller batch of a `disk` topic is queued if earlier batches of its partition are uncommitted:
//! it would wait for the next WAL write anyway, and more may follow meanwhile. No timer delays a
//! batch. A queued batch of a `memory` topic is synced like any other, which costs less than
//! writing it to the page cache, the WAL and the segment.
//!
//! A partition whose batches are mostly small starts no queue. Its few large batches follow a pause.
//! During their extent's syncs the producer would gather the next large batch, and so never return
//! to its usual latency.

use config::TopicClass;
use context::WalReason;
use local_store::log::ExtentObstacle;
use metadata::FormatVersion;

/// A batch below this fraction of the minimum extent never starts a queue.
pub(crate) const STARTING_BATCH_DIVISOR: usize = 4;
/// A partition starts no queue while its small batches outweigh the large ones by this many.
pub(super) const SMALL_BATCHES_MIN: usize = 128;

/// Where batches are made durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Extent,
    Wal(WalReason),
}

/// Everything that a route depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub batches: Batches,
    pub group: GroupFacts,
    pub disk: DiskPace,
    pub is_adding: bool,
    /// The replica or its drive is offline, or its files are being replaced.
    pub is_offline: bool,
    pub is_drive_full: bool,
    /// This shard leads the group, and another voter is fenced or does not respond.
    pub has_offline_voter: bool,
    /// A restart might look for the partition's extents on another drive.
    pub drive_awaits_checkpoint: bool,
    pub log_obstacle: Option<ExtentObstacle>,
    /// A segment is smaller than the flush backlog, so every flush may roll one.
    pub has_small_segments: bool,
}

/// The batches to route.
#[derive(Clone, Copy, Debug)]
pub(super) enum Batches {
    Produced(NewBatch),
    /// The front of a leader's queue.
    Queued,
    /// A run that the leader has sent to this follower.
    Received,
}

/// How the shard's disk has kept up with its extents as a leader (`detour.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskPace {
    Normal,
    /// It is slower than those of its followers, or has stalled a short while ago.
    Slow,
    /// A write was abandoned, and has not ended.
    Stalled,
}

/// A produced batch that would start its partition's queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct NewBatch {
    pub bytes: usize,
    pub is_from_coordinator: bool,
    /// The topic's durability is `disk`, and earlier batches of the partition are uncommitted.
    pub awaits_sync: bool,
    /// The bytes by which the partition's recent extents exceeded the minimum size.
    pub credit: usize,
    /// By how many batches the partition's recent small ones outweigh the large ones.
    pub small_batches: usize,
}

/// The facts that all partitions of a Raft group share on this node.
#[derive(Clone, Copy, Debug)]
pub(super) struct GroupFacts {
    /// `None` if extents are turned off.
    pub extent_bytes_min: Option<usize>,
    pub voters: usize,
    /// This node is the group's only voter.
    pub is_sole_voter: bool,
    pub class: TopicClass,
    pub format_version: FormatVersion,
    pub has_several_drives: bool,
}

/// The route of a partition's next batches. Of several reasons for the WAL, the first one counts.
pub(super) fn route(facts: &Facts) -> Route {
    let reason = facts
        .batch_obstacle()
        .or_else(|| facts.group.obstacle())
        .or_else(|| facts.replica_obstacle());
    reason.map_or(Route::Extent, Route::Wal)
}

/// Whether a batch takes the WAL whatever the other facts are, unless it joins a queue.
pub(super) fn is_small(bytes: usize, extent_bytes_min: usize) -> bool {
    bytes < extent_bytes_min / STARTING_BATCH_DIVISOR
}

/// Whether a checkpoint should be written so that later batches can be extents again.
pub(super) fn calls_for_checkpoint(reason: WalReason) -> bool {
    matches!(reason, WalReason::NewDrive | WalReason::NewSegment)
}

impl NewBatch {
    fn obstacle(&self, extent_bytes_min: usize) -> Option<WalReason> {
        let may_fill_extent = self.awaits_sync || self.bytes + self.credit >= extent_bytes_min;
        if is_small(self.bytes, extent_bytes_min) || !may_fill_extent {
            Some(WalReason::SmallBatch)
        } else if self.is_from_coordinator {
            // Coordinators load their partitions early in a start, before corrupt extents are evicted.
            Some(WalReason::Coordinator)
        } else if self.small_batches >= SMALL_BATCHES_MIN {
            Some(WalReason::MostlySmallBatches)
        } else {
            None
        }
    }
}

impl GroupFacts {
    /// Why this node writes no extent for any partition of the group.
    pub fn obstacle(&self) -> Option<WalReason> {
        if self.extent_bytes_min.is_none() {
            return Some(WalReason::Disabled);
        }

        // A run takes two syncs in a row, and holds up the later entries of its group.
        let takes_runs = self.voters >= 3 && self.class == TopicClass::Standard;
        if !self.is_sole_voter && !takes_runs {
            return Some(WalReason::GroupKind);
        }

        let required = if self.has_several_drives {
            // An older release looks for every extent on the first drive.
            FormatVersion::V13
        } else if self.is_sole_voter {
            FormatVersion::V6
        } else {
            FormatVersion::V8
        };
        (self.format_version < required).then_some(WalReason::FormatVersion)
    }
}

impl Facts {
    fn batch_obstacle(&self) -> Option<WalReason> {
        match self.batches {
            Batches::Produced(batch) => batch.obstacle(self.group.extent_bytes_min?),
            Batches::Queued | Batches::Received => None,
        }
    }

    /// Whether an extent would make the group wait for a disk that it can do without. A majority
    /// does not wait for a slow follower, which two writes of each byte would only slow further.
    fn waits_for_slow_disk(&self) -> bool {
        match self.disk {
            DiskPace::Normal => false,
            DiskPace::Slow if matches!(self.batches, Batches::Received) => false,
            DiskPace::Slow | DiskPace::Stalled => !self.group.is_sole_voter,
        }
    }

    fn replica_obstacle(&self) -> Option<WalReason> {
        if self.waits_for_slow_disk() {
            Some(WalReason::SlowDisk)
        } else if self.is_adding {
            Some(WalReason::AddingReplica)
        } else if self.is_offline {
            Some(WalReason::Offline)
        } else if self.is_drive_full {
            Some(WalReason::DriveFull)
        } else if self.has_offline_voter && self.group.has_several_drives {
            // A run that a drive took with it could stop the group until that voter returns.
            Some(WalReason::VoterOffline)
        } else if self.drive_awaits_checkpoint {
            Some(WalReason::NewDrive)
        } else {
            self.log_obstacle.map(|obstacle| match obstacle {
                ExtentObstacle::NewSegment if self.has_small_segments => WalReason::SmallSegment,
                ExtentObstacle::NewSegment => WalReason::NewSegment,
                ExtentObstacle::FullSegment => WalReason::FullSegment,
                ExtentObstacle::Closed => WalReason::Offline,
                ExtentObstacle::EarlierExtents => WalReason::EarlierExtents,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIN: usize = 100_000;
    const LARGE: NewBatch = NewBatch {
        bytes: MIN,
        is_from_coordinator: false,
        awaits_sync: false,
        credit: 0,
        small_batches: 0,
    };
    const THREE_VOTERS: GroupFacts = GroupFacts {
        extent_bytes_min: Some(MIN),
        voters: 3,
        is_sole_voter: false,
        class: TopicClass::Standard,
        format_version: FormatVersion::V13,
        has_several_drives: false,
    };
    const SOLE_VOTER: GroupFacts = GroupFacts { voters: 1, is_sole_voter: true, ..THREE_VOTERS };
    const HEALTHY: Facts = Facts {
        batches: Batches::Produced(LARGE),
        group: THREE_VOTERS,
        disk: DiskPace::Normal,
        is_adding: false,
        is_offline: false,
        is_drive_full: false,
        has_offline_voter: false,
        drive_awaits_checkpoint: false,
        log_obstacle: None,
        has_small_segments: false,
    };

    fn of_batch(batch: NewBatch) -> Route {
        route(&Facts { batches: Batches::Produced(batch), ..HEALTHY })
    }

    fn of_group(group: GroupFacts) -> Route {
        route(&Facts { group, ..HEALTHY })
    }

    #[test]
    fn a_batch_below_the_minimum_needs_credit_or_a_sync_to_wait_for() {
        let medium = NewBatch { bytes: MIN / 4, ..LARGE };
        let small = Route::Wal(WalReason::SmallBatch);
        assert_eq!(of_batch(LARGE), Route::Extent);
        assert_eq!(of_batch(NewBatch { bytes: MIN - 1, ..LARGE }), small);
        assert_eq!(of_batch(NewBatch { credit: MIN / 4 * 3, ..medium }), Route::Extent);
        assert_eq!(of_batch(NewBatch { credit: MIN / 4 * 3 - 1, ..medium }), small);
        assert_eq!(of_batch(NewBatch { awaits_sync: true, ..medium }), Route::Extent);

        let tiny = NewBatch { bytes: MIN / 4 - 1, awaits_sync: true, credit: MIN, ..LARGE };
        assert_eq!(of_batch(tiny), small);
    }

    #[test]
    fn coordinators_and_partitions_of_mostly_small_batches_start_no_queue() {
        let from_coordinator = NewBatch { is_from_coordinator: true, ..LARGE };
        assert_eq!(of_batch(from_coordinator), Route::Wal(WalReason::Coordinator));

        let after = |small_batches| of_batch(NewBatch { small_batches, ..LARGE });
        assert_eq!(after(SMALL_BATCHES_MIN - 1), Route::Extent);
        assert_eq!(after(SMALL_BATCHES_MIN), Route::Wal(WalReason::MostlySmallBatches));
    }

    #[test]
    fn a_group_needs_this_node_as_its_sole_voter_or_three_voters_of_standard_topics() {
        let unsuited = Route::Wal(WalReason::GroupKind);
        assert_eq!(
            of_group(GroupFacts { class: TopicClass::Latency, ..SOLE_VOTER }),
            Route::Extent
        );
        assert_eq!(of_group(GroupFacts { voters: 5, ..THREE_VOTERS }), Route::Extent);
        assert_eq!(of_group(GroupFacts { class: TopicClass::Latency, ..THREE_VOTERS }), unsuited);
        for voters in 0..3 {
            assert_eq!(of_group(GroupFacts { voters, ..THREE_VOTERS }), unsuited);
        }

        let disabled = GroupFacts { extent_bytes_min: None, ..SOLE_VOTER };
        assert_eq!(of_group(disabled), Route::Wal(WalReason::Disabled));
    }

    #[test]
    fn each_kind_of_extent_waits_for_its_format_version() {
        let on_several_drives = |group| GroupFacts { has_several_drives: true, ..group };
        for (group, too_old, required) in [
            (SOLE_VOTER, FormatVersion::V5, FormatVersion::V6),
            (THREE_VOTERS, FormatVersion::V7, FormatVersion::V8),
            (on_several_drives(SOLE_VOTER), FormatVersion::V12, FormatVersion::V13),
            (on_several_drives(THREE_VOTERS), FormatVersion::V12, FormatVersion::V13),
        ] {
            let at = |format_version| of_group(GroupFacts { format_version, ..group });
            assert_eq!(at(too_old), Route::Wal(WalReason::FormatVersion));
            assert_eq!(at(required), Route::Extent);
        }
    }

    #[test]
    fn each_obstacle_of_a_replica_has_its_reason_for_new_batches_and_for_runs() {
        let with_log = |obstacle| Facts { log_obstacle: Some(obstacle), ..HEALTHY };
        let new_segment = with_log(ExtentObstacle::NewSegment);
        for (facts, reason) in [
            (Facts { disk: DiskPace::Stalled, ..HEALTHY }, WalReason::SlowDisk),
            (Facts { is_adding: true, ..HEALTHY }, WalReason::AddingReplica),
            (Facts { is_offline: true, ..HEALTHY }, WalReason::Offline),
            (Facts { is_drive_full: true, ..HEALTHY }, WalReason::DriveFull),
            (Facts { drive_awaits_checkpoint: true, ..HEALTHY }, WalReason::NewDrive),
            (new_segment, WalReason::NewSegment),
            (Facts { has_small_segments: true, ..new_segment }, WalReason::SmallSegment),
            (with_log(ExtentObstacle::FullSegment), WalReason::FullSegment),
            (with_log(ExtentObstacle::Closed), WalReason::Offline),
            (with_log(ExtentObstacle::EarlierExtents), WalReason::EarlierExtents),
        ] {
            for batches in [Batches::Produced(LARGE), Batches::Queued, Batches::Received] {
                assert_eq!(route(&Facts { batches, ..facts }), Route::Wal(reason));
            }
        }
    }

    #[test]
    fn a_slow_disk_sends_only_the_batches_of_a_leader_with_followers_to_the_wal() {
        let slow = Facts { disk: DiskPace::Slow, ..HEALTHY };
        assert_eq!(route(&slow), Route::Wal(WalReason::SlowDisk));
        assert_eq!(route(&Facts { batches: Batches::Queued, ..slow }), route(&slow));
        assert_eq!(route(&Facts { batches: Batches::Received, ..slow }), Route::Extent);
        for disk in [DiskPace::Slow, DiskPace::Stalled] {
            assert_eq!(route(&Facts { group: SOLE_VOTER, disk, ..HEALTHY }), Route::Extent);
        }
    }

    #[test]
    fn an_offline_voter_matters_only_with_several_drives() {
        let facts = Facts { has_offline_voter: true, ..HEALTHY };
        assert_eq!(route(&facts), Route::Extent);

        let group = GroupFacts { has_several_drives: true, ..THREE_VOTERS };
        assert_eq!(route(&Facts { group, ..facts }), Route::Wal(WalReason::VoterOffline));
    }

    #[test]
    fn a_checkpoint_is_called_for_only_if_it_would_let_the_batch_be_an_extent() {
        let calls = |facts| matches!(route(&facts), Route::Wal(it) if calls_for_checkpoint(it));
        let rolled = Facts { log_obstacle: Some(ExtentObstacle::NewSegment), ..HEALTHY };
        assert!(calls(rolled));
        assert!(calls(Facts { drive_awaits_checkpoint: true, ..HEALTHY }));
        assert!(!calls(Facts { has_small_segments: true, ..rolled }));
        assert!(!calls(Facts { is_drive_full: true, ..rolled }));
        assert!(!calls(Facts {
            batches: Batches::Produced(NewBatch { bytes: 100, ..LARGE }),
            ..rolled
        }));
    }
}
