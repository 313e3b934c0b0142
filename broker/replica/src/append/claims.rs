//! Passes the claims of partitions between writers. Model: Pulsar's exclusive producers.
//!
//! Lives on: every shard, for the partitions that it leads and the connections that it serves.
//!
//! A claim fences other writers from the moment that it is proposed, and is reported only once it
//! and all earlier batches are committed. It changes one version at a time, and only for a request
//! that names the current version. A silent holder keeps its claim until another writer arrives. A
//! disconnected one keeps it at most for `RECONNECT_GRACE` (`holders.rs`).

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use config::ConditionalAppend;
use context::{Images, LogRateLimiter, Router, ShardContext, Sharded};
use metadata::PartitionId;
use partition::Holder;
use protocol::claim::{ClaimAction, ClaimRequest, ClaimResponse, ClaimStatus};
use record::BatchHeader;
use runtime::collections::HashSet;
use runtime::sync::Notify;
use runtime::task::{Class, yield_if_slice_used};
use runtime::time::{Instant, sleep, timeout};

use crate::acks::append_error::AppendError;
use crate::append::condition::is_new_writer;
use crate::append::holders::{Holders, RECONNECT_GRACE};
use crate::format::entry::ItemKind;
use crate::handles::disk_state::DiskState;
use crate::leadership::log_start::LogStartProposer;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::partitions::waiters::{ProduceJoin, ProduceTicket};
use crate::read::log_tail::LogTail;
use crate::spill::access::rejects_as_offline;

const LOG_INTERVAL: Duration = Duration::from_millis(100);

/// Why a claim request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClaimError {
    /// The topic's `millrace.conditional.append` is `off`.
    #[error("a claim needs the topic config millrace.conditional.append")]
    NotConditional,
    /// A batch would be rejected for the same reason.
    #[error(transparent)]
    Append(#[from] AppendError),
}

/// The result for one partition.
pub type ClaimResult = Result<ClaimResponse, ClaimError>;

#[derive(Default)]
pub(crate) struct ClaimsState {
    holders: Holders,
    /// Notified when a claim is released, or its holder's connection closes.
    freed: Notify,
    /// The connections of this shard that have carried claim requests.
    connections: RefCell<HashSet<u64>>,
    log: LogRateLimiter,
}

/// Serves claim requests.
pub struct Claims {
    pub(crate) shard: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) disk: Rc<DiskState>,
    pub(crate) log_start: Rc<LogStartProposer>,
    pub(crate) state: ClaimsState,
}

impl Sharded for Claims {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl Claims {
    /// Serves the requests of one connection, and waits up to `wait` for the changes to commit.
    pub async fn serve(
        &self,
        requests: &[(PartitionId, ClaimRequest)],
        connection: u64,
        wait: Duration,
    ) -> Vec<ClaimResult> {
        let commits = ProduceJoin::new();
        let results = self.serve_now(requests, connection).await;
        let mut is_pending = false;
        for ((id, _), result) in requests.iter().zip(&results) {
            if result.as_ref().is_ok_and(|it| it.status == ClaimStatus::Pending) {
                is_pending = true;
                self.watch_commits(*id, &commits);
            }
        }
        if !is_pending {
            return results;
        }

        if commits.is_open() {
            let _ = timeout(wait, commits.done()).await;
            commits.expire();
        } else {
            // The Raft log has no room, or a transaction is open.
            sleep(wait).await;
        }
        self.serve_now(requests, connection).await
    }

    /// Returns when one of the partitions has no holder that is alive, or after `wait`.
    pub async fn wait_until_free(&self, ids: &[PartitionId], wait: Duration) {
        let deadline = Instant::now() + wait;
        loop {
            let time_left = |id: &PartitionId| {
                self.partitions.get(*id).map_or(Duration::ZERO, |it| self.time_left(&it))
            };
            let limit = deadline.saturating_duration_since(Instant::now());
            let limit = ids.iter().map(time_left).fold(limit, Duration::min);
            if limit.is_zero() {
                return;
            }
            let _ = timeout(limit, self.state.freed.notified()).await;
        }
    }

    /// Notes that holders can reach this shard from now on.
    pub fn listeners_opened(&self) {
        self.state.holders.reachable_since.set(Some(Instant::now()));
    }

    /// Notes that a connection of this shard carries claim requests.
    pub fn watch_connection(&self, connection: u64) {
        self.state.connections.borrow_mut().insert(connection);
    }

    /// Stops watching a connection that has left this shard. Returns whether it was watched.
    pub fn forget_connection(&self, connection: u64) -> bool {
        self.state.connections.borrow_mut().remove(&connection)
    }

    /// Frees the claims whose holders used a connection of this shard.
    pub fn connection_closed(self: &Rc<Self>, connection: u64) {
        // A node that stops closes the connections of holders that are alive.
        if !self.forget_connection(connection) || !self.shard.node.is_ready() {
            return;
        }

        for to in self.shards() {
            self.send_to(to, move |there| there.free_claims_of(connection));
        }
    }

    fn free_claims_of(self: &Rc<Self>, connection: u64) {
        self.state.holders.record_close(connection);
        if self.state.holders.left_by(connection).is_empty() {
            return;
        }

        self.state.freed.notify_waiters();
        self.spawn(Class::Background, async move |claims| {
            sleep(RECONNECT_GRACE).await;
            claims.record_abandoned(connection);
        });
    }

    /// Replicates that holders are gone, so that later leaders do not wait for them. That is no
    /// release: the writers that their claims have fenced stay fenced.
    fn record_abandoned(&self, connection: u64) {
        for partition in self.state.holders.left_by(connection) {
            let holder = partition.state().claim().latest().holder;
            let gone = holder.map(|holder| Holder { timeout_ms: 0, ..holder });
            // After a failure, the next leader waits for the holder's timeout.
            let _ = self.propose(&partition, gone, "the holder has not connected again");
        }
    }

    /// Counts the holder's batch as a sign of life, or ends the claim of an absent holder for a new
    /// writer without a claim. Returns false if the Raft log has no room for that now.
    pub(crate) fn before_batch(
        &self,
        partition: &Rc<Partition>,
        batch: &BatchHeader,
        sent: &[u8],
    ) -> Result<bool, AppendError> {
        let claim = partition.state().claim().latest();
        if claim.holder.is_none() {
            return Ok(true);
        }
        if claim.covers(batch) && record::layout::is_claimed(sent) {
            self.state.holders.record_batch(partition);
            return Ok(true);
        }

        if self.time_left(partition).is_zero() && is_new_writer(&partition.state(), batch, sent) {
            return self.propose(
                partition,
                None,
                "a writer without a claim found the holder absent",
            );
        }
        Ok(true)
    }

    async fn serve_now(
        &self,
        requests: &[(PartitionId, ClaimRequest)],
        connection: u64,
    ) -> Vec<ClaimResult> {
        let mut results = Vec::with_capacity(requests.len());
        for (id, request) in requests {
            yield_if_slice_used().await;
            results.push(self.serve_one(*id, request, connection));
        }
        results
    }

    fn serve_one(&self, id: PartitionId, request: &ClaimRequest, connection: u64) -> ClaimResult {
        let partition = self.led(id)?;
        let status = match request.action {
            ClaimAction::Wait => self.availability(&partition, request),
            ClaimAction::Take | ClaimAction::Seize => self.take(&partition, request, connection)?,
            ClaimAction::Keep if holds(&partition, request) => {
                self.state.holders.record_request(&partition, connection);
                ClaimStatus::Held
            }
            ClaimAction::Keep => self.availability(&partition, request),
            ClaimAction::Release => self.release(&partition, request)?,
        };

        let state = partition.state();
        let version = state.claim().latest().version;
        Ok(ClaimResponse { error_code: 0, status, version, end_offset: state.log_end_offset() })
    }

    /// The partition, if this shard leads it and its topic has claims.
    fn led(&self, id: PartitionId) -> Result<Rc<Partition>, ClaimError> {
        let partition = self.partitions.get(id);
        let partition = partition.ok_or_else(|| AppendError::absent(&self.partitions, id))?;
        if rejects_as_offline(&self.images, &partition) {
            return Err(AppendError::Offline.into());
        }

        let state = partition.state();
        if !state.leads() {
            return Err(AppendError::NotLeader.into());
        }
        if state.config().deletion.is_some() {
            return Err(AppendError::Deleting.into());
        }
        if state.config().read_only {
            return Err(AppendError::ReadOnly.into());
        }
        if state.config().conditional_append == ConditionalAppend::Off {
            return Err(ClaimError::NotConditional);
        }
        Ok(partition.clone())
    }

    fn take(
        &self,
        partition: &Rc<Partition>,
        request: &ClaimRequest,
        connection: u64,
    ) -> Result<ClaimStatus, AppendError> {
        if !holds(partition, request) {
            // Otherwise two rivals could keep replacing each other's uncommitted claims.
            if partition.state().claim().is_changing() {
                return Ok(ClaimStatus::Pending);
            }
            let availability = self.availability(partition, request);
            let is_free = availability == ClaimStatus::Free;
            let is_current = partition.state().claim().latest().version == request.version;
            if !is_current || !(is_free || request.action == ClaimAction::Seize) {
                return Ok(availability);
            }

            if self.disk.lacks_space_for_produce(partition) {
                return Err(AppendError::DiskFull);
            }
            let reason = if is_free { "taken" } else { "seized from a holder that is alive" };
            if !self.propose(partition, Some(holder_of(request)), reason)? {
                return Ok(ClaimStatus::Pending);
            }
        }
        self.state.holders.record_request(partition, connection);

        // The marker of an open transaction would move the end.
        let state = partition.state();
        let is_end_final = state.last_stable_offset() == state.log_end_offset();
        match is_end_final && !state.claim().is_changing() {
            true => Ok(ClaimStatus::Held),
            false => Ok(ClaimStatus::Pending),
        }
    }

    fn release(
        &self,
        partition: &Rc<Partition>,
        request: &ClaimRequest,
    ) -> Result<ClaimStatus, AppendError> {
        if is_own(partition, request) && !self.propose(partition, None, "released")? {
            return Ok(ClaimStatus::Pending);
        }

        match partition.state().claim().is_changing() {
            true => Ok(ClaimStatus::Pending),
            false => Ok(self.availability(partition, request)),
        }
    }

    /// Whether the request's producer may take the claim.
    fn availability(&self, partition: &Rc<Partition>, request: &ClaimRequest) -> ClaimStatus {
        match is_own(partition, request) || self.time_left(partition).is_zero() {
            true => ClaimStatus::Free,
            false => ClaimStatus::Busy,
        }
    }

    fn time_left(&self, partition: &Rc<Partition>) -> Duration {
        let holder = partition.state().claim().latest().holder;
        holder.map_or(Duration::ZERO, |holder| self.state.holders.time_left(partition, holder))
    }

    /// Appends the next claim to the open window. Returns false if there is no room now.
    fn propose(
        &self,
        partition: &Partition,
        holder: Option<Holder>,
        reason: &str,
    ) -> Result<bool, AppendError> {
        let previous = partition.state().claim().latest();
        let claim = previous.passed_to(holder, partition.state().leader_epoch());
        let is_proposed = self.log_start.propose_item(partition, ItemKind::Claim, &claim.encode());
        if !is_proposed.map_err(|_| AppendError::NotLeader)? {
            return Ok(false);
        }

        partition.state.borrow_mut().claim_proposed(claim);
        if holder.is_none() {
            self.state.freed.notify_waiters();
        }
        if self.state.log.is_due(LOG_INTERVAL) {
            tracing::info!(
                partition = partition.name(),
                producer_id = holder.map(|it| it.producer_id),
                previous_producer_id = previous.holder.map(|it| it.producer_id),
                end_offset = partition.state().log_end_offset(),
                reason,
                "claim changed"
            );
        }
        Ok(true)
    }

    /// Holds `commits` open until the partition's claim and batches are committed, or lost.
    fn watch_commits(&self, id: PartitionId, commits: &Rc<ProduceJoin>) {
        let Some(partition) = self.partitions.get(id) else { return };
        if partition.state().claim().is_changing() {
            partition.waiters.borrow_mut().wait_claim(ProduceTicket::take(commits));
        }
        LogTail::watch(partition, commits);
    }
}

fn holder_of(request: &ClaimRequest) -> Holder {
    let ClaimRequest { producer_id, producer_epoch, timeout_ms, .. } = *request;
    Holder { producer_id, producer_epoch, timeout_ms: timeout_ms.unsigned_abs() }
}

/// Whether the latest claim is the one that the request names.
fn holds(partition: &Partition, request: &ClaimRequest) -> bool {
    partition.state().claim().latest().holder == Some(holder_of(request))
}

/// Whether the latest claim is that one, or an earlier one of the same producer.
fn is_own(partition: &Partition, request: &ClaimRequest) -> bool {
    partition.state().claim().latest().is_held_by(request.producer_id, request.producer_epoch)
}

#[cfg(test)]
mod tests;
