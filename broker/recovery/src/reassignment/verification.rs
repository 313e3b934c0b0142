//! Reads a replica completely before a reassignment removes other replicas and adds none.
//!
//! Nothing is copied in such a reassignment, so corruption that no reader has met would be found only
//! after the valid copies are gone. Findings go to the repairer, for which the seal then waits.
//!
//! Lives on: every shard, one partition at a time. After a restart a replica is read again.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use context::{ImageSubscriber, Images};
use local_store::log::LogError;
use metadata::{ImageDelta, PartitionId};
use replica::{Observers, OnlineLog, Partitions, ReplicaShard};
use runtime::sync::Semaphore;
use runtime::time::sleep;

use super::copying::is_shrinking;
use crate::job::spawn_recovery;
use crate::repair::Repairer;

const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The check of one replica for one reassignment.
struct Verification {
    reassignment: u64,
    is_done: Cell<bool>,
}

/// Verifies the replicas of this shard that remain after a shrink.
pub(super) struct RemainingReplicas {
    /// A task ends when its entry is gone.
    verifications: RefCell<BTreeMap<PartitionId, Rc<Verification>>>,
    reading: Semaphore,
    images: Images,
    partitions: Partitions,
    observers: Observers,
    repairer: Rc<Repairer>,
}

impl RemainingReplicas {
    pub fn new(replicas: &ReplicaShard, repairer: &Rc<Repairer>) -> Rc<RemainingReplicas> {
        let ReplicaShard { images, partitions, observers, .. } = replicas;
        let part =
            Rc::new(context::part!(RemainingReplicas: images, partitions, observers, repairer;
            verifications: RefCell::default(), reading: Semaphore::new(1)));
        images.subscribe(&part);
        part
    }

    /// Whether the partition's reassignment needs no more reading here. Starts it otherwise.
    pub fn is_verified(self: &Rc<Self>, id: PartitionId, reassignment: u64) -> bool {
        let (image, Some(partition)) = (self.images.current(), self.partitions.get(id)) else {
            return false;
        };
        // The verdict depends on the reassignment, which this shard may not know yet.
        if image.reassignment_of(id).is_none_or(|known| known.id != reassignment) {
            return false;
        }
        if !is_shrinking(&image, id) || partition.log_summary().end_offset == 0 {
            return true;
        }
        let mut verifications = self.verifications.borrow_mut();
        let verification = verifications.entry(id).or_insert_with(|| {
            let verification = Rc::new(Verification { reassignment, is_done: Cell::new(false) });
            spawn_recovery(self.clone().run(id, Rc::downgrade(&verification)));
            verification
        });
        verification.is_done.get()
    }

    async fn run(self: Rc<Self>, id: PartitionId, verification: Weak<Verification>) {
        let mut offset = 0;
        while let Some(verification) = verification.upgrade().filter(|it| !it.is_done.get()) {
            match self.verify_segment(id, offset).await {
                Progress::Next(next) => offset = next,
                Progress::Done => verification.is_done.set(true),
                Progress::Retry => sleep(RETRY_AFTER).await,
            }
        }
    }

    async fn verify_segment(&self, id: PartitionId, offset: i64) -> Progress {
        let _permit = self.reading.acquire(1).await;
        let Some(Ok(log)) = self.partitions.get(id).as_ref().map(OnlineLog::of) else {
            return Progress::Retry;
        };
        let log_end = log.partition().log_summary().end_offset;
        let (end, result) = match log.scrub(offset).await {
            Ok(Some(scrub)) => (scrub.end_offset(), scrub.finish().await),
            Ok(None) => (log_end, Ok(())),
            Err(error) => (offset, Err(error)),
        };
        match result {
            Err(_) if log.check().is_err() => Progress::Retry,
            Err(error) if !self.queue_repair(&log, &error) || end == offset => Progress::Retry,
            _ if end >= log_end => Progress::Done,
            _ => Progress::Next(end),
        }
    }

    /// Returns whether the error is corruption that now awaits its repair.
    fn queue_repair(&self, log: &OnlineLog, error: &LogError) -> bool {
        let partition = log.partition();
        tracing::warn!(partition = partition.name(), %error, "failed to verify a replica that remains after a reassignment");
        let Some(base_offset) = error.corrupt_segment() else {
            self.observers.notify(|it| it.file_error(partition, error));
            return false;
        };
        log.note_corruption(base_offset);
        let has_room = !self.repairer.is_full();
        self.repairer.schedule_repair(partition.id, base_offset);
        has_room
    }
}

/// The result of reading one segment.
enum Progress {
    Next(i64),
    Done,
    Retry,
}

impl ImageSubscriber for RemainingReplicas {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        self.verifications.borrow_mut().retain(|id, verification| {
            delta.image.reassignment_of(*id).is_some_and(|it| it.id == verification.reassignment)
        });
    }
}
