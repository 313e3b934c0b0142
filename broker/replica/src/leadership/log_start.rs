//! Moves a partition's log start offset through the Raft log, for DeleteRecords and for retention.
//!
//! Lives on: the shard that leads the partition. The offset becomes visible when its entry is
//! applied, so it is durable on a majority before any client sees it.
//! Source: Kafka's `Partition.deleteRecordsOnLeader` and `DelayedDeleteRecords`.

use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;
use metadata::{Offset, PartitionId};
use raft_group::{Durability, ProposeError};
use runtime::time::{self, Instant};

use crate::format::entry::{self, ItemKind};
use crate::handles::membership::Membership;
use crate::handles::raft::Raft;
use crate::jobs::online_log::Expired;
use crate::leadership::tracker::LeaderTracker;
use crate::partitions::partition::Partition;
use crate::partitions::proof::Obsolete;
use crate::partitions::waiters::{ProduceJoin, ProduceTicket};
use crate::read::found_offset::LookupError;
use crate::read::lookups::OffsetLookup;

/// Least time allowed for the steps that Kafka performs before it consults the request's timeout.
const LOCAL_TIMEOUT_MIN: Duration = Duration::from_secs(30);
/// How long retention waits for room in the Raft log before it leaves a partition to its next
/// check.
const RETENTION_WAIT_MAX: Duration = Duration::from_millis(100);

/// A failed DeleteRecords on one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub struct DeleteRecordsError {
    /// The reason.
    pub cause: LookupError,
    /// The current log start offset if the deletion is still being replicated, otherwise -1.
    pub low_watermark: Offset,
}

impl From<LookupError> for DeleteRecordsError {
    fn from(cause: LookupError) -> DeleteRecordsError {
        DeleteRecordsError { cause, low_watermark: Offset::NONE }
    }
}

/// Moves log start offsets through the Raft log.
pub struct LogStartProposer {
    pub(crate) membership: Membership,
    pub(crate) raft: Rc<Raft>,
    pub(crate) lookups: Rc<OffsetLookup>,
    pub(crate) leadership: Rc<LeaderTracker>,
}

impl LogStartProposer {
    /// Moves the log start offset to `before` (-1: the high watermark) and returns it once durable.
    ///
    /// As in Kafka, `timeout` only limits the wait for other replicas; the deletion still proceeds.
    ///
    /// # Errors
    /// [`DeleteRecordsError`].
    pub async fn delete_records(
        &self,
        id: PartitionId,
        before: Offset,
        timeout: Duration,
    ) -> Result<Offset, DeleteRecordsError> {
        let (began, local_timeout) = (Instant::now(), timeout.max(LOCAL_TIMEOUT_MIN));
        let join = ProduceJoin::new();
        let proposed =
            time::timeout(local_timeout, self.propose_deletion(id, before.0, &join)).await;
        let (partition, to) = proposed.unwrap_or(Err(LookupError::TimedOut))?;
        let leadership_generation = partition.state.borrow().leadership_generation();
        let timeout = if self.membership.has_other_replicas(id) { timeout } else { local_timeout };
        // The join also completes when leadership is lost or the partition is deleted.
        let _ = time::timeout(timeout.saturating_sub(began.elapsed()), join.done()).await;
        let is_the_same = Rc::ptr_eq(&self.lookups.known(id)?, &partition);
        let state = partition.state.borrow();
        if !is_the_same || state.leadership_generation() != leadership_generation {
            return Err(LookupError::NotLeader.into());
        }
        match state.earliest_offset() {
            start if start >= to => Ok(Offset(to)),
            low_watermark => Err(DeleteRecordsError {
                cause: LookupError::TimedOut,
                low_watermark: Offset(low_watermark),
            }),
        }
    }

    /// Validates a deletion and proposes it; `join` completes when it is applied.
    async fn propose_deletion(
        &self,
        id: PartitionId,
        before: i64,
        join: &Rc<ProduceJoin>,
    ) -> Result<(Rc<Partition>, i64), LookupError> {
        loop {
            let partition = self.lookups.known(id)?;
            let to = match deletion_target(&partition, before) {
                // Clients do not retry this error, and an unknown successor may have a longer log.
                Err(LookupError::OutOfRange) if !self.lookups.still_leads(id).await => {
                    return Err(LookupError::NotLeader);
                }
                to => to?,
            };
            if to == 0 {
                return Ok((partition, to));
            }
            if self.propose_log_start(&partition, to)? {
                partition.waiters.borrow_mut().wait_log_start(to, ProduceTicket::take(join));
                return Ok((partition, to));
            }
            self.raft.window_closed().await;
        }
    }

    /// Proposes the log start offset that retention calls for, without waiting for the commit.
    ///
    /// A start offset that did not come from the Raft log is proposed too: earlier releases
    /// advanced it on each replica separately.
    pub async fn replicate_log_start(&self, partition: &Rc<Partition>, expired: Option<Expired>) {
        let expired = expired.map_or(0, |expired| expired.end_offset());
        let propose = async {
            while partition.is_owned.get() {
                let (to, replicated) = {
                    let state = partition.state.borrow();
                    let to = expired.min(state.high_watermark()).max(state.earliest_offset());
                    (to, state.replicated_log_start())
                };
                if to <= replicated || self.propose_expiry(partition, to) != Ok(false) {
                    return;
                }
                self.raft.window_closed().await;
            }
        };
        let _ = time::timeout(RETENTION_WAIT_MAX, propose).await;
    }

    /// Appends the new log start offset to the open window. Returns false if there is no room now.
    pub fn propose_log_start(&self, partition: &Partition, to: i64) -> Result<bool, LookupError> {
        self.propose_offset(partition, ItemKind::LogStart, to)
    }

    /// Like [`LogStartProposer::propose_log_start`], for retention: no replica rewrites a segment.
    pub fn propose_expiry(&self, partition: &Partition, to: i64) -> Result<bool, LookupError> {
        self.propose_offset(partition, ItemKind::Expiry, to)
    }

    fn propose_offset(
        &self,
        partition: &Partition,
        kind: ItemKind,
        to: i64,
    ) -> Result<bool, LookupError> {
        let is_proposed = self.propose_item(partition, kind, &to.to_le_bytes())?;
        if is_proposed {
            partition.state.borrow_mut().log_start_proposed(to);
        }
        Ok(is_proposed)
    }

    /// Appends an item other than a batch to the open window. Returns false if there is no room
    /// now.
    pub fn propose_item(
        &self,
        partition: &Partition,
        kind: ItemKind,
        body: &[u8],
    ) -> Result<bool, LookupError> {
        let state = partition.state.borrow();
        if !partition.is_owned.get() || !state.accepts_batches() {
            return Err(LookupError::NotLeader);
        }
        if !self
            .leadership
            .bind_metadata(partition, state.group())
            .map_err(|_| LookupError::NotLeader)?
        {
            return Ok(false);
        }
        let header = entry::item_header(kind, false, partition.id, body.len());
        match self.raft.open_window(state.group(), Durability::Disk) {
            Ok(mut window) => Ok(window.append_all(&[&header, body]).is_ok()),
            Err(ProposeError::Backlog { .. }) => Ok(false),
            Err(_) => Err(LookupError::NotLeader),
        }
    }
}

/// The log start offset after a DeleteRecords up to `before`.
fn deletion_target(partition: &Partition, before: i64) -> Result<i64, LookupError> {
    let state = partition.state.borrow();
    if !state.accepts_batches() {
        return Err(LookupError::NotLeader);
    }
    if !may_delete(state.config()) {
        return Err(LookupError::PolicyViolation);
    }
    let to = if before == -1 { state.high_watermark() } else { before };
    if to < 0 || to > state.high_watermark() {
        return Err(LookupError::OutOfRange);
    }
    Ok(to.max(state.earliest_offset()))
}

fn may_delete(config: &TopicConfig) -> bool {
    !config.read_only && (!config.cleanup_policy.compact || config.cleanup_policy.delete)
}
