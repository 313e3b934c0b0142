//! Extends the replicas that a recovery has elected by the records that only the object store has.
//!
//! Lives on: the shard that owns the partition. A download outlasts the calls of the election, which
//! waits for it. It precedes the salvage of the Raft log, because the store has only committed
//! records. After a restart it resumes at the replica's end.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use cluster::unclean::may_be_stored;
use context::{Images, LogRateLimiter};
use metadata::PartitionId;
use record::BatchHeader;
use replica::{
    Checkpointer, Obsolete, Partition, Partitions, ReassignedReplicas, ReplicaShard, Salvager,
};
use runtime::sync::Semaphore;
use runtime::time::{Instant, sleep};

use crate::copy::{CopyBuffer, CopyError, PartitionCopier};
use crate::job::spawn_recovery;

/// Each download holds one block.
const CONCURRENT_MAX: usize = 8;
const RETRY_AFTER: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// An election cannot be cancelled, so a surviving replica waits only this long for a store that
/// fails. The objects that it lacks are then kept as unknown ones.
const STALL_MAX: Duration = Duration::from_secs(60);

/// The downloads of a shard.
pub(super) struct Downloads {
    copier: Rc<PartitionCopier>,
    images: Images,
    partitions: Partitions,
    checkpointer: Rc<Checkpointer>,
    reassigned: Rc<ReassignedReplicas>,
    salvager: Rc<Salvager>,
    /// By partition and election: whether the download has ended.
    begun: RefCell<BTreeMap<(PartitionId, u64), bool>>,
    permits: Semaphore,
    failure_log: LogRateLimiter,
}

impl Downloads {
    pub fn new(replicas: &ReplicaShard, copier: &Rc<PartitionCopier>) -> Rc<Downloads> {
        let ReplicaShard { images, partitions, checkpointer, reassigned, salvager, .. } = replicas;
        Rc::new(context::part!(Downloads: copier, images, partitions, checkpointer,
            reassigned, salvager; begun: RefCell::default(),
            permits: Semaphore::new(CONCURRENT_MAX), failure_log: LogRateLimiter::default()))
    }

    /// Whether a frozen replica has all that the store can add. If not, its download runs.
    pub fn ensure_complete(self: &Rc<Self>, id: PartitionId, election: u64) -> bool {
        let image = self.images.current();
        let voters = image.group_of(id).map_or(&[][..], |group| image.voters(group));
        if !may_be_stored(&image, id) || !voters.iter().any(|node| image.is_expelled(*node)) {
            return true;
        }
        if let Some(has_ended) = self.begun.borrow().get(&(id, election)) {
            return *has_ended;
        }
        self.begun.borrow_mut().insert((id, election), false);
        spawn_recovery(self.clone().run(id, election));
        false
    }

    async fn run(self: Rc<Self>, id: PartitionId, election: u64) {
        let is_running = || {
            self.images.current().reassignment_of(id).is_some_and(|it| it.sealed == Some(election))
        };
        let mut stall = None;
        while is_running() && !self.attempt(id, &mut stall).await {
            sleep(RETRY_AFTER).await;
        }
        self.begun.borrow_mut().insert((id, election), true);
        while is_running() {
            sleep(RETRY_AFTER).await;
        }
        self.begun.borrow_mut().remove(&(id, election));
    }

    /// Returns whether the download is over. `stall` is the offset of the last failures, with the
    /// time of the first.
    async fn attempt(self: &Rc<Self>, id: PartitionId, stall: &mut Option<(i64, Instant)>) -> bool {
        let _permit = self.permits.acquire(1).await;
        let Some(store) = self.copier.remote_logs.get() else { return true };
        let Some(partition) = self.partitions.get(id) else { return false };
        let mut replica = ElectedReplica { partition, parts: self.clone() };
        let Err(error) = store.download(&mut replica).await else { return true };
        let (partition, state) = (replica.partition.name(), replica.partition.state());
        stall.take_if(|(end, _)| *end != state.high_watermark());
        let (_, since) = stall.get_or_insert((state.high_watermark(), Instant::now()));
        let gives_up = !state.is_adding() && since.elapsed() >= STALL_MAX;
        if gives_up {
            tracing::error!(partition, %error, "continuing without the records in the object store");
        } else if self.failure_log.is_due(LOG_INTERVAL) {
            tracing::warn!(partition, %error, "failed to recover from the object store; will retry");
        }
        gives_up
    }
}

/// A frozen replica that takes committed records from the object store.
pub struct ElectedReplica {
    partition: Rc<Partition>,
    parts: Rc<Downloads>,
}

impl ElectedReplica {
    /// The replica, which [`ElectedReplica::skip_to`] replaces.
    pub fn partition(&self) -> &Rc<Partition> {
        &self.partition
    }

    /// The last batch that the election will take from the Raft log.
    pub fn last_uncommitted(&self) -> Option<BatchHeader> {
        let group = self.partition.state().group();
        let batches = self.parts.salvager.uncommitted(group).remove(&self.partition.id)?;
        BatchHeader::parse(batches.last()?).ok()
    }

    /// Appends the batches that the replica lacks. Offsets before `end` without one were compacted.
    pub async fn append(&self, batches: &Bytes, end: i64) -> Result<(), CopyError> {
        self.check_frozen()?;
        if self.partition.flush_drive().is_scarce() {
            return Err(CopyError::NoSpace);
        }
        let mut copied = CopyBuffer::after(&self.partition.state());
        copied.take(batches, end).map_err(|error| CopyError::Invalid(error.to_string()))?;
        copied.fill_gap(end);
        self.parts.copier.writer.store_copied(&self.partition, &mut copied).await
    }

    /// Appends a transaction marker, which is durable before the election ends.
    pub fn append_marker(&self, batch: Vec<u8>) -> Result<(), CopyError> {
        self.parts.salvager.append(&self.partition, batch).then_some(()).ok_or(CopyError::Paused)
    }

    /// Restarts the local log at `start`. `proof` must cover all records of the replica.
    pub async fn skip_to(&mut self, start: i64, proof: &dyn Obsolete) -> Result<(), CopyError> {
        self.check_frozen()?;
        self.partition =
            self.parts.reassigned.reset_partition(&self.partition, start, proof).await?;
        Ok(())
    }

    /// Makes the replica durable.
    pub async fn checkpoint(&self) -> Result<(), CopyError> {
        Ok(self.parts.checkpointer.checkpoint_now().await?)
    }

    fn check_frozen(&self) -> Result<(), CopyError> {
        self.parts.salvager.is_frozen(&self.partition).then_some(()).ok_or(CopyError::Paused)
    }
}
