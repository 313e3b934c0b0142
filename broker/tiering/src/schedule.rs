//! What a shard remembers of its tiered and backed-up partitions between their checks and jobs.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use metadata::{FormatVersion, Image, PartitionId};
use remote_log::{RemoteLog, SegmentName};
use replica::Partition;
use runtime::time::{Instant, wall_clock_ms};

use crate::backup::BackupProgress;
use crate::purge::Purge;
use crate::state::{RemoteState, upload_start};

/// The delay after a failed job doubles from the first value to the second.
pub(crate) const BACKOFF_MIN: Duration = Duration::from_millis(500);
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(8);
/// After a failed release, a drive that lacks space turns to other partitions for this long.
pub(crate) const RELEASE_BACKOFF: Duration = Duration::from_secs(3);

/// The tiered partitions of a shard.
#[derive(Default)]
pub(crate) struct Schedule {
    pub partitions: RefCell<BTreeMap<PartitionId, Progress>>,
    pub queue: RefCell<VecDeque<PartitionId>>,
    pub jobs: Cell<usize>,
    /// Whether this shard has had a tiered partition since the node started.
    pub is_running: Cell<bool>,
    /// When an upload of this shard last wrote a part.
    pub part_written_at: Cell<Option<Instant>>,
    /// The uploads that wait for the limit on their rate.
    pub throttled: Cell<usize>,
}

impl Schedule {
    /// Changes a partition's progress, unless the partition has left the shard.
    pub fn update<T>(&self, id: PartitionId, change: impl FnOnce(&mut Progress) -> T) -> Option<T> {
        self.partitions.borrow_mut().get_mut(&id).map(change)
    }

    /// Changes what the leader of this epoch knows of a partition's backup, unless the epoch is over.
    pub fn backup<T>(
        &self,
        id: PartitionId,
        leader_epoch: i32,
        change: impl FnOnce(&mut BackupProgress) -> T,
    ) -> Option<T> {
        self.update(id, |progress| {
            progress.backup.take_if(|it| it.leader_epoch < leader_epoch);
            let new = || Box::new(BackupProgress::new(leader_epoch, wall_clock_ms()));
            let backup = progress.backup.get_or_insert_with(new);
            (backup.leader_epoch == leader_epoch).then(|| change(backup))
        })?
    }

    /// Whether an operator waits for this leader to purge the partition.
    pub fn is_purging(&self, id: PartitionId, leader_epoch: i32) -> bool {
        self.backup(id, leader_epoch, |it| it.grace.is_purging()) == Some(true)
    }

    /// The purge that the next job has to advance.
    pub fn pending_purge(&self, id: PartitionId, leader_epoch: i32) -> Option<Purge> {
        self.backup(id, leader_epoch, |it| {
            it.grace.purges.drop_abandoned(Instant::now());
            it.grace.purges.pending()
        })?
    }

    /// Has the partition's directory listed in its next job.
    pub fn collect_soon(&self, id: PartitionId) {
        self.update(id, |progress| {
            (progress.collect_at, progress.expects_late_objects) = (Instant::now(), true);
        });
    }

    /// Lets a partition's job run next, if it is queued.
    pub fn move_to_front(&self, id: PartitionId) {
        let mut queue = self.queue.borrow_mut();
        if let Some(at) = queue.iter().position(|queued| *queued == id) {
            queue.remove(at);
            queue.push_front(id);
        }
    }

    /// Notes that an upload has written the part that ends at the offset `end`.
    pub fn note_part(&self, id: PartitionId, leader_epoch: i32, end: i64) {
        let now = Instant::now();
        self.part_written_at.set(Some(now));
        self.backup(id, leader_epoch, |it| it.last_uploads.as_mut().map(|it| it.reach(end, now)));
    }

    /// Permits uploads in this leader epoch.
    pub fn note_others_marked(&self, id: PartitionId, leader_epoch: i32) {
        self.update(id, |progress| progress.others_marked_in = Some(leader_epoch));
    }

    /// Notes the segments that a rewind has dropped from the list.
    pub fn note_rewound(&self, id: PartitionId, names: Vec<SegmentName>) {
        self.update(id, |progress| progress.rewound.extend(names));
    }

    /// Those of them whose offsets are not uploaded again yet. A restore may still need them.
    pub fn rewound(&self, partition: &Partition) -> BTreeSet<SegmentName> {
        let uploaded_end = upload_start(partition);
        let awaited = self.update(partition.id, |progress| {
            progress.rewound.retain(|name| name.end_offset > uploaded_end);
            progress.rewound.clone()
        });
        awaited.unwrap_or_default()
    }
}

/// What a leader remembers between the checks of one partition.
pub(crate) struct Progress {
    /// It is queued, or its job is running.
    pub has_job: bool,
    pub retry_at: Instant,
    pub backoff: Duration,
    /// The local start that retention called for at the last check.
    pub release_to: Option<i64>,
    /// The leader epoch in which a replica that lacks space has requested a local start, and that start.
    pub requested_release: Option<(i32, i64)>,
    pub release_failed_at: Option<Instant>,
    /// The mark of the last collection.
    pub collected: Option<Mark>,
    pub collect_at: Instant,
    /// The leader epoch in which a collection has marked all segments of other histories.
    pub others_marked_in: Option<i32>,
    /// Objects of a failed upload or of an earlier leader may still be on their way.
    pub expects_late_objects: bool,
    /// The segments that a rewind has dropped, until their offsets are uploaded again.
    pub rewound: BTreeSet<SegmentName>,
    /// The high watermark, and when it was first seen.
    pub idle: (i64, Instant),
    backup: Option<Box<BackupProgress>>,
}

impl Progress {
    pub fn new() -> Progress {
        let now = Instant::now();
        Progress {
            has_job: false,
            retry_at: now,
            backoff: BACKOFF_MIN,
            release_to: None,
            requested_release: None,
            release_failed_at: None,
            collected: None,
            collect_at: now,
            others_marked_in: None,
            expects_late_objects: false,
            rewound: BTreeSet::new(),
            idle: (-1, now),
            backup: None,
        }
    }

    /// Records a request for the local start `to`, unless a release has just failed. Returns whether
    /// it did.
    pub fn request_release(&mut self, leader_epoch: i32, to: i64) -> bool {
        if self.release_failed_at.is_some_and(|at| at.elapsed() < RELEASE_BACKOFF) {
            self.requested_release = None;
            return false;
        }
        self.requested_release = self.requested_release.max(Some((leader_epoch, to)));
        // A store that rejects uploads may still be read.
        self.retry_at = Instant::now();
        true
    }

    /// A partition without records has no directory, unless another history has used the store.
    pub fn is_collection_due(&self, partition: &Partition, mark: Mark) -> bool {
        let is_audit_due = self.backup.as_ref().is_some_and(|it| it.audits.is_due);
        match partition.state().is_untouched() {
            _ if self.backup.as_ref().is_some_and(|it| it.grace.is_purging()) => true,
            true => self.collected != Some(mark) && mark.confirmations > 0,
            false => {
                is_audit_due || self.collected != Some(mark) || self.collect_at <= Instant::now()
            }
        }
    }
}

/// A collection is due when one of these changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    pub leader_epoch: i32,
    dropped_segments: u64,
    confirmations: u64,
    format: FormatVersion,
}

impl Mark {
    pub fn of(partition: &Partition, image: &Image) -> Mark {
        let state = partition.state();
        Mark {
            leader_epoch: state.leader_epoch(),
            dropped_segments: state.remote().map_or(0, RemoteLog::dropped),
            confirmations: image.remote_ownership.as_ref().map_or(0, |it| it.confirmations),
            format: image.format_version(),
        }
    }
}
