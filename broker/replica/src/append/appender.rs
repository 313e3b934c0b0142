//! Appends batches to this shard's partitions: validate, assign offsets, copy into the open window,
//! wait.
//!
//! Lives on: the shard that owns the partitions. Everything up to the copy is synchronous, except
//! for large batches (`large_batch.rs`). The payload is copied exactly once, into the WAL frame of
//! the Raft group's open window or into an extent (`extents`); base offset and leader epoch are
//! stamped there.
//!
//! Order: requests that share a partition, from clients and coordinators alike, get their offsets
//! in arrival order. A batch that finds no room takes its partition's append lock and waits; later
//! batches queue after it, on that partition only. So a client that fills windows does not delay
//! other partitions whose batches still fit.
//!
//! When `Appender::append` returns, every batch it reports as appended is as durable as the topic
//! requires (`disk`: synced; `memory`: in the page cache of a majority), and with `acks=all` it is
//! on `min.insync.replicas` voters. Cost: no allocation per batch beyond the waiter.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::{ConditionalAppend, TopicConfig};
use context::{Images, ShardContext};
use metadata::{Offset, node_of};
use partition::BatchSource;
use raft_group::{ProposeError, WindowFull};
use record::{BatchHeader, BatchRejection, Scratch, Stored, Validated};
use runtime::Mutant;
use runtime::sync::{Permit, Semaphore};
use runtime::task::yield_if_needed;
use runtime::time::{Instant, wall_clock_ms};

use crate::acks::acknowledger::Acknowledger;
use crate::acks::append_error::{AppendError, Rejected, will_be_retried};
use crate::acks::append_part::{AppendPart, AppendResponse, Appended, Origin};
use crate::acks::queued_acks::QueuedAcks;
use crate::acks::replica_acks::ReplicaAcks;
use crate::append::check::{AppendCheck, PendingCheck, is_checked, run_check};
use crate::append::claims::Claims;
use crate::append::large_batch::LargeBatches;
use crate::append::placement::Placement;
use crate::append::queue::WaitingParts;
use crate::append::rules::{is_rejected_by_the_log, validate};
use crate::append::times::AppendTimes;
use crate::append::validation::Validation;
use crate::extents::queue::ExtentQueues;
use crate::extents::route::Route;
use crate::format::entry;
use crate::handles::backlog::Backlog;
use crate::handles::disk_state::DiskState;
use crate::handles::raft::{Raft, raft_durability};
use crate::hooks::hook::Hook;
use crate::leadership::tracker::LeaderTracker;
use crate::partitions::lock_times::LockWait;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::partitions::waiters::ProduceJoin;
use crate::producers::limiter::ProducerLimiter;
use crate::producers::retries::RetryTracker;
use crate::spill::access::{check_online_replicas, rejects_as_offline};

/// A request whose many large batches take longer than this to validate yields to other tasks.
const TIME_SLICE_MAX: Duration = Duration::from_millis(2);

/// How long a batch waits for room if its request has no timeout (`acks=0`), and the minimum wait.
const ROOM_WAIT_DEFAULT: Duration = Duration::from_secs(30);
const ROOM_WAIT_MIN: Duration = Duration::from_secs(1);

enum Attempt {
    Done(Appended),
    NoRoom,
    AwaitsCheck(PendingCheck),
    IsLarge(Arc<TopicConfig>),
}

/// The state shared by the parts of one append request.
pub(crate) struct Request<'a> {
    pub origin: Origin,
    pub source_of: &'a dyn Fn(&AppendPart) -> BatchSource,
    now_ms: i64,
    pub producer_clock_ms: i64,
    pub join: &'a Rc<ProduceJoin>,
    pub queued: QueuedAcks,
    pub times: Option<&'a AppendTimes>,
}

/// Appends batches to partitions.
pub struct Appender {
    pub(crate) shard: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) raft: Rc<Raft>,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) disk: Rc<DiskState>,
    pub(crate) acknowledger: Rc<Acknowledger>,
    pub(crate) retries: Rc<RetryTracker>,
    pub(crate) producers: Rc<ProducerLimiter>,
    pub(crate) leadership: Rc<LeaderTracker>,
    pub(crate) claims: Rc<Claims>,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) append_check: Hook<dyn AppendCheck>,
    pub(crate) scratch: Rc<RefCell<Scratch>>,
    pub(crate) large_batches: Rc<LargeBatches>,
}

impl Appender {
    /// Appends all parts and, if a timeout is given, waits up to that long for them to commit.
    /// Returns the results in the order of the parts.
    pub fn append(
        &self,
        parts: Vec<AppendPart>,
        origin: Origin,
        time_limit: Option<Duration>,
    ) -> impl Future<Output = Vec<AppendResponse>> {
        self.append_timed(parts, origin, time_limit, None)
    }

    /// Like [`Appender::append`], and notes the request's stages in `times`.
    pub fn append_timed(
        &self,
        parts: Vec<AppendPart>,
        origin: Origin,
        time_limit: Option<Duration>,
        times: Option<&AppendTimes>,
    ) -> impl Future<Output = Vec<AppendResponse>> {
        let source = match origin {
            Origin::Client { .. } => BatchSource::Client,
            Origin::Coordinator => BatchSource::Coordinator,
        };
        self.append_from(parts, origin, move |_| source, time_limit, times)
    }

    /// Like [`Appender::append`], with the checks of each part's source.
    pub(crate) async fn append_from(
        &self,
        parts: Vec<AppendPart>,
        origin: Origin,
        source_of: impl Fn(&AppendPart) -> BatchSource,
        mut time_limit: Option<Duration>,
        times: Option<&AppendTimes>,
    ) -> Vec<AppendResponse> {
        let join = &ProduceJoin::new();
        let queued = QueuedAcks::default();
        let now_ms = wall_clock_ms();
        let producer_clock_ms = self.producers.clock_ms();
        let request = Request {
            origin,
            source_of: &source_of,
            now_ms,
            producer_clock_ms,
            join,
            queued,
            times,
        };

        let mut responses = Vec::with_capacity(parts.len());
        let mut waiting = Vec::new();
        let began = (parts.len() > 1).then(Instant::now);
        let mut is_late = false;
        for part in &parts {
            is_late |= began.is_some_and(|began| began.elapsed() > TIME_SLICE_MAX);
            let response = if is_late { None } else { self.append_now(part, &request) };
            let response = match response {
                Some(response) => response,
                None => {
                    waiting.push(responses.len());
                    Err(AppendError::TimedOut.into()) // replaced below
                }
            };
            responses.push((part.slot, response));
        }

        if !waiting.is_empty() {
            let queued_at = Instant::now();
            let room_wait = time_limit.unwrap_or(ROOM_WAIT_DEFAULT).max(ROOM_WAIT_MIN);
            let queue = WaitingParts::new(self, &parts, &request, room_wait, is_late);

            // Boxed to keep the future of every produce small.
            if parts.len() == 1 {
                responses[0].1 = Box::pin(queue.append_only()).await;
            } else {
                for (at, response) in Box::pin(queue.append(&waiting)).await {
                    responses[at].1 = response;
                }
            }

            time_limit = time_limit.map(|limit| limit.saturating_sub(queued_at.elapsed()));
        }

        self.producers.bound_producers();
        if let Some(times) = request.times {
            times.note_appended();
        }

        let Some(time_limit) = time_limit else { return responses };
        if responds_early(origin) {
            return responses;
        }

        // While one part waited for room, earlier parts may have been lost with the leadership. The
        // join is then complete, but the results must still be checked.
        if !waiting.is_empty() || join.is_open() {
            self.acknowledger.wait(join, time_limit).await;
            if let Some(times) = request.times {
                times.note_proposed(join.proposed());
            }

            request.queued.resolve(&parts, &mut responses);
            self.acknowledger.check_acknowledged(&parts, &mut responses);
        }
        responses
    }

    /// Appends a part if there is room and no earlier batch is waiting on its partition.
    fn append_now(
        &self,
        part: &AppendPart,
        request: &Request<'_>,
    ) -> Option<Result<Appended, Rejected>> {
        self.disk.report_if_wal_is_full();

        let partition = self.partitions.get(part.partition);
        if let Some(partition) = &partition {
            // The lock is released at once: the append below is synchronous.
            let is_locked = partition.append_lock.try_acquire(1).is_none();
            if is_locked {
                return None;
            }
        }

        self.append_first_in_queue(partition, part, request)
    }

    /// Appends a part that no earlier batch is waiting before, if it need not wait itself.
    pub(crate) fn append_first_in_queue(
        &self,
        partition: Option<Rc<Partition>>,
        part: &AppendPart,
        request: &Request<'_>,
    ) -> Option<Result<Appended, Rejected>> {
        if partition.is_some() && self.waits_for_flush(part) {
            return None;
        }

        match self.try_append(partition, part, request, Validation::Bounded) {
            Ok(Attempt::Done(appended)) => Some(Ok(appended)),
            Ok(Attempt::NoRoom | Attempt::AwaitsCheck(_) | Attempt::IsLarge(_)) => None,
            Err(e) => Some(Err(self.rejected(part, e))),
        }
    }

    /// Appends a part once there is room. `lock` is its partition's append lock.
    pub(crate) async fn append_with_lock(
        &self,
        part: &AppendPart,
        request: &Request<'_>,
        mut lock: Option<Permit>,
        one_at_a_time: Option<&Semaphore>,
    ) -> Result<Appended, Rejected> {
        let mut large = None;
        loop {
            while self.waits_for_flush(part) {
                self.note_lock_wait(part, Some(LockWait::Backlog));
                self.backlog.room().await;
            }

            let partition = self.partitions.get(part.partition);
            // Checked first to avoid validating the batch again. On a full disk it is rejected.
            let may_wait =
                !self.disk.is_full_for(part.partition) || request.origin == Origin::Coordinator;
            if may_wait && partition.as_ref().is_some_and(|p| self.lacks_room(p, part)) {
                self.wait_for_window(part).await;
                continue;
            }

            self.note_lock_wait(part, None);
            let validation = large.as_deref().map_or(Validation::Bounded, Validation::Done);
            let attempt = match one_at_a_time {
                None => self.try_append(partition, part, request, validation),
                Some(pace) => {
                    let _alone = pace.acquire(1).await;
                    yield_if_needed().await;
                    self.try_append(self.partitions.get(part.partition), part, request, validation)
                }
            };

            match attempt {
                Ok(Attempt::Done(appended)) => return Ok(appended),
                Ok(Attempt::NoRoom) => self.wait_for_window(part).await,
                Ok(Attempt::AwaitsCheck(check)) => {
                    self.note_lock_wait(part, Some(LockWait::Validation(part.records.len())));
                    check.await.map_err(|e| self.rejected(part, e))?;
                }
                Ok(Attempt::IsLarge(config)) => {
                    self.note_lock_wait(part, Some(LockWait::Validation(part.records.len())));

                    // An outdated result holds memory that the new one needs.
                    drop(large.take());
                    if Mutant::LargeBatchOvertaken.is_on() {
                        drop(lock.take());
                    }

                    let records = part.records.clone();
                    let Request { origin, now_ms, .. } = request;
                    let valid =
                        Box::pin(self.large_batches.validate(records, config, *origin, *now_ms));
                    large = Some(valid.await.map_err(|e| self.rejected(part, e))?);
                }
                Err(e) => return Err(self.rejected(part, e)),
            }
        }
    }

    async fn wait_for_window(&self, part: &AppendPart) {
        let group = self.partitions.get(part.partition).map(|it| it.state.borrow().group());
        let lagging = group.and_then(|group| self.raft.lagging_follower(group)).and_then(node_of);
        let wait = lagging.map_or(LockWait::Backlog, |node| LockWait::Follower(node.0));
        self.note_lock_wait(part, Some(wait));
        self.raft.window_closed().await;
    }

    /// Notes what `part`, which holds its partition's append lock, waits for from now on.
    pub(crate) fn note_lock_wait(&self, part: &AppendPart, wait: Option<LockWait>) {
        if let Some(partition) = self.partitions.get(part.partition) {
            partition.lock_times.switch(wait, Instant::recent());
        }
    }

    fn waits_for_flush(&self, part: &AppendPart) -> bool {
        self.backlog.delays(part.records.len()) && !self.disk.is_full_for(part.partition)
    }

    /// Whether the window is temporarily too full for this batch.
    pub(crate) fn lacks_room(&self, partition: &Partition, part: &AppendPart) -> bool {
        let (group, durability) = {
            let state = partition.state.borrow();
            let queues = &self.extent_queues;
            if queues.route_batch(partition, &state, part.records.len(), false) == Route::Extent {
                return queues.is_full();
            }
            (state.group(), raft_durability(state.config()))
        };

        match self.raft.open_window(group, durability) {
            Ok(window) => {
                let room = window.check_room(entry::ITEM_HEADER_BYTES + part.records.len());
                matches!(room, Err(WindowFull::Later { .. }))
            }
            Err(error) => matches!(error, ProposeError::Backlog { .. }),
        }
    }

    /// Rejects a part that never reaches `try_append`.
    pub(crate) fn rejected_early(&self, part: &AppendPart, error: AppendError) -> Rejected {
        self.note_missing(part);
        Rejected { log_start_offset: Offset::NONE, ..self.rejected(part, error) }
    }

    fn note_missing(&self, part: &AppendPart) {
        if let Some(missing) = part.missing {
            self.retries.note(part.partition, missing);
        }
    }

    fn rejected(&self, part: &AppendPart, error: AppendError) -> Rejected {
        if will_be_retried(&error) {
            self.retries.record_rejected(part);
        }

        let by_the_log = match &error {
            AppendError::Sequence(_) => true,
            AppendError::Batch(rejection) => is_rejected_by_the_log(rejection),
            _ => false,
        };
        let partition = self.partitions.get(part.partition);
        let log_start_offset = match &partition {
            Some(partition) if by_the_log => partition.state.borrow().earliest_offset(),
            _ => -1,
        };
        Rejected { error, log_start_offset: Offset(log_start_offset) }
    }

    fn try_append(
        &self,
        partition: Option<Rc<Partition>>,
        part: &AppendPart,
        request: &Request<'_>,
        validation: Validation<'_>,
    ) -> Result<Attempt, AppendError> {
        let origin = request.origin;
        let source = (request.source_of)(part);
        let is_marker = matches!(source, BatchSource::Marker { .. });
        self.note_missing(part);

        let partition =
            partition.ok_or_else(|| AppendError::absent(&self.partitions, part.partition))?;
        if rejects_as_offline(&self.images, &partition) {
            return Err(AppendError::Offline);
        }
        if !partition.state.borrow().accepts_batches() {
            return Err(AppendError::NotLeader);
        }
        check_online_replicas(&self.images, &partition, origin)?;

        let lacks_space = if origin == Origin::Coordinator {
            self.disk.is_wal_nearly_exhausted()
        } else {
            self.disk.lacks_space_for_produce(&partition)
        };
        if lacks_space {
            return Err(AppendError::DiskFull);
        }

        let config = partition.state.borrow().config().clone();
        if config.deletion.is_some() {
            // The last uploads must reach a log end that no longer moves.
            let state = partition.state.borrow();
            if !is_marker || state.last_stable_offset() == state.log_end_offset() {
                return Err(AppendError::Deleting);
            }
        } else if config.read_only {
            return Err(AppendError::ReadOnly);
        }

        let all = is_marker || matches!(origin, Origin::Client { all: true, .. });
        let replica_acks = self.acknowledger.required_replica_acks(
            partition.state.borrow().group(),
            &config,
            all,
        )?;

        let place = |validated: &Validated, replica_acks| {
            let placement =
                Placement { appender: self, partition: &partition, part, validated, request };
            let placed = placement.place(replica_acks)?;
            Ok(placed.map_or(Attempt::NoRoom, Attempt::Done))
        };

        if is_marker {
            let header = BatchHeader::parse(&part.records).map_err(BatchRejection::Corrupt)?;
            let validated = Validated { header, stored: Stored::AsSent };
            let replica_acks = replica_acks.filter(|acks| *acks != ReplicaAcks::Held);
            return place(&validated, replica_acks);
        }

        let records = &part.records;
        let now_ms = request.now_ms;
        let validated = validate(&self.scratch, records, &config, origin, now_ms, validation)?;
        let Some(validated) = validated else { return Ok(Attempt::IsLarge(config)) };

        if is_checked(&config, origin)
            && let Some(check) = self.append_check.get()
        {
            let pending =
                run_check(check, &partition, &config, records, validation, &self.scratch)?;
            if let Some(pending) = pending {
                return Ok(Attempt::AwaitsCheck(pending));
            }
        }

        let bytes = validated.bytes(&part.records).len();
        if bytes as u64 > config.segment_bytes {
            return Err(AppendError::TooLarge { bytes });
        }

        if let Origin::Client { sender, .. } = origin {
            self.producers.admit_producer(&partition, &validated.header, sender)?;
            if config.conditional_append != ConditionalAppend::Off {
                let has_room = self.claims.before_batch(&partition, &validated.header, records)?;
                if !has_room {
                    return Ok(Attempt::NoRoom);
                }
            }
        }

        place(&validated, replica_acks)
    }
}

/// A mutant that acknowledges clients' batches before they are durable; see [`Mutant`].
fn responds_early(origin: Origin) -> bool {
    origin != Origin::Coordinator && Mutant::AcknowledgedBeforeDurable.is_on()
}
