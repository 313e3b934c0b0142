//! A follower writes a run to its segment before Raft sees the append that carries it.
//!
//! Lives on: the shard that hosts the group. While a group has such an append, its later appends
//! wait in order. Other messages pass, which Raft tolerates. One task per group takes the appends
//! in rounds: it writes the runs of different partitions concurrently, then steps Raft.
//!
//! Nothing depends on a write. On any obstacle the entry goes into the WAL whole, and an extent
//! whose append Raft rejects is discarded like one that a new leader replaces.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use context::{LogRateLimiter, WalReason};
use futures_util::future::join_all;
use metadata::{METADATA_GROUP, PartitionId, RaftGroupId};
use raft_group::{
    CONTRADICTS_COMMITTED, EntryKind, Message, RaftIndex, StepError, StoredPayload, Term,
    inline_payloads, is_append, kind_of, split_append,
};
use runtime::fs::AlignedBuf;
use runtime::sync::Semaphore;
use runtime::task::{self, Class};
use runtime::time::{Instant, timeout};

use crate::extents::buffer::ExtentBuffer;
use crate::extents::queue::ExtentQueues;
use crate::extents::route::{Batches, Route};
use crate::format::entry::Run;
use crate::format::run_ref::{RunRef, stub_bytes};
use crate::handles::raft::Raft;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;

/// How long a round waits for stalled writes, so that one partition's files cannot stop its group.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(1);
/// How long after its arrival a run may wait for the commit of the batches before it.
const COMMIT_WAIT_MAX: Duration = Duration::from_millis(200);
/// A run that has waited longer still gets this much time, to apply what is committed already.
const APPLY_WAIT: Duration = Duration::from_millis(2);
/// Counted for each waiting append besides its payloads.
const APPEND_OVERHEAD_BYTES: usize = 512;
/// Shortest time between two log lines about invalid Raft messages.
const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The kind of the problem that a leader contradicts committed entries.
const DIVERGED_REPLICAS: &str = "diverged-replicas";

/// An append of at most one entry.
struct Append {
    message: Message,
    run: Option<Run>,
    arrived: Instant,
}

/// When a run can be written.
enum Readiness {
    Now(Rc<Partition>),
    /// Once the batches before it are committed. The segment must have them first.
    Later,
    Never(WalReason),
}

/// The runs of one partition in a round, each with the number of its append.
type PartitionRuns = (Rc<Partition>, Vec<(usize, Term, Run)>);

/// What has become of a round's runs, by the number of their append.
type Outcomes = BTreeMap<usize, Result<StoredPayload, WalReason>>;

/// The outcomes while a round is written; `None` once the round no longer waits for its writes.
type SharedOutcomes = Rc<RefCell<Option<Outcomes>>>;

/// Consecutive appends whose runs are written together.
#[derive(Default)]
struct Round {
    appends: Vec<Append>,
    runs: BTreeMap<PartitionId, PartitionRuns>,
    /// A run counts as stalled until its write has ended.
    outcomes: Outcomes,
}

/// The waiting appends of a shard.
#[derive(Default)]
pub(crate) struct FollowerState {
    /// A group is listed for as long as its task runs.
    waiting: RefCell<BTreeMap<RaftGroupId, VecDeque<Append>>>,
    waiting_bytes: Cell<usize>,
    /// The partitions with a write in progress. One whose files hang takes no second permit.
    writing: RefCell<BTreeSet<PartitionId>>,
    rejection_log: LogRateLimiter,
}

/// Passes the messages of other replicas to Raft.
pub struct Follower {
    pub(crate) partitions: Partitions,
    pub(crate) raft: Rc<Raft>,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) state: FollowerState,
}

impl Follower {
    /// Steps a group with a message, now or after the runs in it and before it are written.
    ///
    /// # Errors
    /// Those of [`Raft::step`], for a message that does not wait.
    pub fn step(self: &Rc<Self>, group: RaftGroupId, message: Message) -> Result<(), StepError> {
        let mut stubs = message.entries.iter().filter(|it| kind_of(it) == Some(EntryKind::Stub));
        if stubs.any(|stub| group == METADATA_GROUP || stub_bytes(&stub.data).is_none()) {
            return Err(StepError::Malformed { raft_group: group, reason: "invalid stub" });
        }
        let mut waiting = self.state.waiting.borrow_mut();
        let has_run = || inline_payloads(&message).any(|payload| Run::of(payload).is_some());
        let has_task = waiting.contains_key(&group);
        if group == METADATA_GROUP || !is_append(&message) || !(has_task || has_run()) {
            return self.raft.step(group, message);
        }
        let extents = &self.extent_queues.state;
        if has_task && self.state.waiting_bytes.get() >= extents.queued_bytes_max {
            // The leader sends it again.
            return Ok(());
        }
        let queue = waiting.entry(group).or_default();
        for message in split_append(message) {
            self.state.waiting_bytes.update(|bytes| bytes + memory_bytes(&message));
            let run = inline_payloads(&message).find_map(Run::of);
            queue.push_back(Append { message, run, arrived: Instant::now() });
        }
        match has_task {
            true => extents.entry_applied(),
            false => task::spawn(Class::Latency, self.clone().run_group(group)).detach(),
        }
        Ok(())
    }

    /// Drops one invalid message. The connection stays open, because other groups share it.
    pub fn reject(&self, from: impl Display, group: RaftGroupId, reason: &str) {
        self.extent_queues.shard.metrics.raft_messages_rejected.add(1);
        if self.state.rejection_log.is_due(REJECTION_LOG_INTERVAL) {
            tracing::warn!(%from, %group, reason, "dropped an invalid Raft message");
        }

        if reason == CONTRADICTS_COMMITTED {
            let node = &self.extent_queues.shard.node;
            let id = node.node_id().0;
            let message = format!(
                "node {id} has committed entries of Raft group {group} that its leader lacks, \
                 because other nodes have lost writes or were put back from a disk snapshot; it \
                 keeps them, so copy its data directories before you replace it"
            );
            node.problems.report(DIVERGED_REPLICAS, &id.to_string(), message);
        }
    }

    /// Whether appends of a group have arrived and are not stepped yet.
    pub(crate) fn has_waiting(&self, group: RaftGroupId) -> bool {
        self.state.waiting.borrow().contains_key(&group)
    }

    async fn run_group(self: Rc<Self>, group: RaftGroupId) {
        while !self.state.waiting.borrow()[&group].is_empty() {
            self.wait_for_earlier_batches(group).await;
            let Round { appends, runs, outcomes } = self.take_round(group);
            let mut outcomes = self.write_round(group, runs, outcomes).await;
            for (nth, Append { message, run, .. }) in appends.into_iter().enumerate() {
                self.state.waiting_bytes.update(|bytes| bytes - memory_bytes(&message));
                let from = message.from;
                let stepped = match outcomes.remove(&nth) {
                    Some(Ok(stored)) => self.raft.step_stored(group, message, stored),
                    Some(Err(reason)) => {
                        self.extent_queues.took_wal(reason, run.map_or(0, |run| run.batches.len()));
                        self.raft.step(group, message)
                    }
                    None => self.raft.step(group, message),
                };
                if let Err(StepError::Malformed { reason, .. }) = stepped {
                    self.reject(format_args!("replica {from}"), group, reason);
                }
                task::yield_if_needed().await;
            }
        }
        self.state.waiting.borrow_mut().remove(&group);
    }

    fn readiness(&self, group: RaftGroupId, run: &Run) -> Readiness {
        let is_in_group = |it: &Rc<Partition>| it.state.borrow().group() == group;
        let Some(partition) = self.partitions.get(run.partition).filter(is_in_group) else {
            return Readiness::Never(WalReason::Offline);
        };
        let image = self.extent_queues.images.borrow();
        if image.lags_in(group, image.node) {
            // The group's entries wait, and a copy appends to the segments.
            return Readiness::Never(WalReason::Offline);
        }
        if let Route::Wal(reason) = self.extent_queues.route_run(&partition, Batches::Received) {
            return Readiness::Never(reason);
        }

        let committed_end = partition.state.borrow().high_watermark();
        if run.base_offset < committed_end.max(partition.log.extents_end().0) {
            Readiness::Never(WalReason::EarlierExtents)
        } else if run.base_offset == committed_end
            || partition.log.continues_extents(run.base_offset, run.leader_epoch)
        {
            Readiness::Now(partition)
        } else {
            Readiness::Later
        }
    }

    /// Waits until the first append's run can be written, if a commit is all that it needs.
    async fn wait_for_earlier_batches(&self, group: RaftGroupId) {
        let mut until = None;
        loop {
            let left = {
                let waiting = self.state.waiting.borrow();
                let Append { message, run: Some(run), arrived } = &waiting[&group][0] else {
                    return;
                };
                // Entries of earlier terms are committed only with a later one.
                if message.entries[0].term != message.term
                    || !self.raft.is_next_append(group, message)
                    || !matches!(self.readiness(group, run), Readiness::Later)
                {
                    return;
                }
                let mut of_term =
                    waiting[&group].iter().filter(|it| it.message.term == message.term);
                let commit = of_term.next_back().map_or(0, |last| last.message.commit);
                self.raft.commit_before(group, message, RaftIndex(commit));
                let now = Instant::now();
                until
                    .get_or_insert((*arrived + COMMIT_WAIT_MAX).max(now + APPLY_WAIT))
                    .saturating_duration_since(now)
            };
            if left.is_zero() || timeout(left, self.extent_queues.state.wait()).await.is_err() {
                return;
            }
        }
    }

    /// Takes the first append, and the consecutive ones whose runs need not wait for a commit.
    fn take_round(&self, group: RaftGroupId) -> Round {
        let mut waiting = self.state.waiting.borrow_mut();
        let queue = waiting.get_mut(&group).expect("its task is running");
        let mut round = Round::default();
        let is_accepted = self.raft.is_next_append(group, &queue[0].message);
        while let Some(Append { message, run, .. }) = queue.front() {
            let last = round.appends.last();
            if last.is_some_and(|last| !is_accepted || !follows(&last.message, message)) {
                break;
            }

            if let Some(run) = run.as_ref().filter(|_| is_accepted) {
                let nth = round.appends.len();
                let reason = match self.readiness_in(&round, group, run) {
                    Readiness::Now(partition) => {
                        let (_, own) =
                            round.runs.entry(run.partition).or_insert((partition, Vec::new()));
                        own.push((nth, Term(message.entries[0].term), run.clone()));
                        WalReason::WriteStalled
                    }
                    Readiness::Later if nth > 0 => break,
                    Readiness::Later => WalReason::EarlierBatches,
                    Readiness::Never(reason) => reason,
                };
                round.outcomes.insert(nth, Err(reason));
            }
            round.appends.extend(queue.pop_front());
        }
        round
    }

    /// The readiness of a run after those that `round` has so far.
    fn readiness_in(&self, round: &Round, group: RaftGroupId, run: &Run) -> Readiness {
        match round.runs.get(&run.partition) {
            None if self.state.writing.borrow().contains(&run.partition) => {
                Readiness::Never(WalReason::WriteStalled)
            }
            None => self.readiness(group, run),
            Some((partition, earlier)) => match earlier.last() {
                Some((.., last)) if run.continues(last) => Readiness::Now(partition.clone()),
                _ => Readiness::Later,
            },
        }
    }

    /// Writes the runs of a round. A write that takes too long continues, but is not referred to.
    async fn write_round(
        self: &Rc<Self>,
        group: RaftGroupId,
        runs: BTreeMap<PartitionId, PartitionRuns>,
        outcomes: Outcomes,
    ) -> Outcomes {
        if runs.is_empty() {
            return outcomes;
        }
        let outcomes: SharedOutcomes = Rc::new(RefCell::new(Some(outcomes)));
        let mut waits = Vec::with_capacity(runs.len());
        for (id, runs) in runs {
            let (running, writes) = (Semaphore::new(1), self.extent_queues.writes_of(&runs.0));
            let (follower, outcomes, permit) =
                (self.clone(), outcomes.clone(), running.try_acquire(1));
            self.state.writing.borrow_mut().insert(id);
            let write = async move {
                follower.write_runs(group, runs, &outcomes).await;
                follower.state.writing.borrow_mut().remove(&id);
                drop(permit);
            };
            task::spawn(Class::Latency, write).detach();
            waits.push(async move {
                writes.unless_stalled(WRITE_WAIT_MAX, running.acquire(1)).await;
            });
        }
        join_all(waits).await;
        outcomes.take().unwrap_or_default()
    }

    /// Writes the runs of one partition in order. If one goes into the WAL, so do the later ones.
    async fn write_runs(&self, group: RaftGroupId, runs: PartitionRuns, outcomes: &SharedOutcomes) {
        let (partition, runs) = runs;
        let queues = &self.extent_queues;
        let _write = queues.writes_of(&partition).as_follower.acquire(1).await;
        let set_outcome = |nth, outcome| {
            if let Some(outcomes) = outcomes.borrow_mut().as_mut() {
                outcomes.insert(nth, outcome);
            }
        };
        let check = |run: &Run| match self.readiness(group, run) {
            _ if outcomes.borrow().is_none() => Err(WalReason::WriteStalled),
            Readiness::Now(_) if partition.is_owned.get() => Ok(()),
            Readiness::Now(_) | Readiness::Later => Err(WalReason::WriteInterrupted),
            Readiness::Never(reason) => Err(reason),
        };

        for (done, (nth, term, run)) in runs.iter().enumerate() {
            let fill = |buffer: &mut AlignedBuf| buffer.extend_from_slice(&run.batches);
            let refer = |start, buffer: &ExtentBuffer| {
                if check(run).is_err() {
                    return false;
                }
                let reference = RunRef::to(&partition.log, partition.id, start, &buffer.batches());
                set_outcome(*nth, Ok(StoredPayload { payload: buffer.payload.clone(), reference }));
                true
            };
            let written = match check(run) {
                Ok(()) => {
                    queues
                        .write(&partition, Batches::Received, run.batches.len(), fill, refer)
                        .await
                }
                Err(reason) => Err(reason),
            };
            if let Err(reason) = written {
                runs[done..].iter().for_each(|(nth, ..)| set_outcome(*nth, Err(reason)));
                return;
            }
            queues.state.terms.written(group, partition.id, *term);
            queues.shard.metrics.follower_extent_bytes.add(run.batches.len() as u64);
        }
    }
}

/// Whether `next` is of the same leader as `last`, and begins where that ends.
fn follows(last: &Message, next: &Message) -> bool {
    next.term == last.term && next.index == last.index + last.entries.len() as u64
}

fn memory_bytes(append: &Message) -> usize {
    APPEND_OVERHEAD_BYTES + append.entries.iter().map(|entry| entry.data.len()).sum::<usize>()
}
