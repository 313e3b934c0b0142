//! The parts of a request that could not be appended at once.
//!
//! Lives on: the shard that owns the partitions. Invariant: every part holds its partition's append
//! lock or is in the lock's queue before the request yields, so no later request overtakes it.
//! Taking a free lock costs far less than an append, which keeps that atomic step short.

use std::time::Duration;

use futures_util::future::{join, join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};
use runtime::sync::{Permit, Semaphore};
use runtime::task::yield_if_slice_used;
use runtime::time::{Instant, timeout};

use crate::acks::append_error::{AppendError, Rejected};
use crate::acks::append_part::{AppendPart, Appended};
use crate::append::appender::{Appender, Request};
use crate::partitions::lock_times::LockTotals;

/// The position of a part in its request, and its result.
type Outcome = (usize, Result<Appended, Rejected>);

pub(crate) struct WaitingParts<'a> {
    appender: &'a Appender,
    parts: &'a [AppendPart],
    request: &'a Request<'a>,
    time_limit: Duration,
    /// Set if the request has used up its time slice, so that its parts take turns.
    one_at_a_time: Option<Semaphore>,
}

impl<'a> WaitingParts<'a> {
    pub fn new(
        appender: &'a Appender,
        parts: &'a [AppendPart],
        request: &'a Request<'a>,
        time_limit: Duration,
        is_late: bool,
    ) -> WaitingParts<'a> {
        let one_at_a_time = is_late.then(|| Semaphore::new(1));
        WaitingParts { appender, parts, request, time_limit, one_at_a_time }
    }

    /// Appends the part of a request that has only one. Small producers send these by the thousand
    /// under back-pressure, so it builds no lists.
    pub async fn append_only(&self) -> Result<Appended, Rejected> {
        let partition = self.appender.partitions.get(self.parts[0].partition);
        let lock = partition.map(|partition| partition.append_lock.clone());
        self.finish(0, async move { Some(lock?.acquire(1).await) }).await.1
    }

    /// Appends the parts at these positions. The results are in no particular order.
    pub async fn append(&self, positions: &[usize]) -> Vec<Outcome> {
        let mut first_in_queue = Vec::new();
        let mut queued = Vec::new();
        for &at in positions {
            let Some(partition) = self.appender.partitions.get(self.parts[at].partition) else {
                first_in_queue.push((at, None));
                continue;
            };
            match partition.append_lock.try_acquire(1) {
                Some(lock) => first_in_queue.push((at, Some(lock))),
                None => {
                    let lock = partition.append_lock.clone();
                    queued.push(self.finish(at, async move { Some(lock.acquire(1).await) }));
                }
            }
        }

        // The set stops early after futures that wake themselves. The queued ones cannot. Unlike a
        // short `join_all`, it does not poll all of them whenever one gets its lock.
        let queued = FuturesUnordered::from_iter(queued).collect::<Vec<_>>();
        let (mut outcomes, more) = join(queued, self.append_locked(first_in_queue)).await;
        outcomes.extend(more);
        outcomes
    }

    async fn append_locked(&self, locked: Vec<(usize, Option<Permit>)>) -> Vec<Outcome> {
        let appender = self.appender;
        let mut outcomes = Vec::new();
        let mut blocked = Vec::new();

        for (at, lock) in locked {
            let part = &self.parts[at];
            if self.one_at_a_time.is_some() {
                yield_if_slice_used().await;
                let partition = appender.partitions.get(part.partition);
                let may_fit = partition.as_ref().is_none_or(|it| !appender.lacks_room(it, part));
                if may_fit {
                    let result = appender.append_first_in_queue(partition, part, self.request);
                    if let Some(result) = result {
                        outcomes.push((at, result));
                        continue;
                    }
                }
            }

            blocked.push(self.finish(at, async {
                yield_if_slice_used().await;
                lock
            }));
        }

        outcomes.extend(join_all(blocked).await);
        outcomes
    }

    /// Appends a part once it has its lock and there is room, or rejects it after the time limit.
    async fn finish(&self, at: usize, lock: impl Future<Output = Option<Permit>>) -> Outcome {
        let part = &self.parts[at];
        let pace = self.one_at_a_time.as_ref();

        let queued = self.lock_totals(part);
        let mut locked = None;
        let append = async {
            let lock = lock.await;
            locked = Some(self.lock_totals(part));
            self.appender.append_with_lock(part, self.request, lock, pace).await
        };

        let result = match timeout(self.time_limit, append).await {
            Ok(result) => result,
            Err(_) => {
                // It is not in the log, so later batches of its producer must not overtake it.
                self.appender.retries.record_rejected(part);
                Err(AppendError::TimedOut.into())
            }
        };

        if locked.is_some() {
            self.appender.note_lock_wait(part, None);
        }
        if let Some(times) = self.request.times {
            let done = self.lock_totals(part);
            times.note_waits(LockTotals::waits_between(queued, locked.unwrap_or(done), done));
        }
        (at, result)
    }

    fn lock_totals(&self, part: &AppendPart) -> LockTotals {
        let partition = self.appender.partitions.get(part.partition);
        partition.map(|it| it.lock_times.totals(Instant::recent())).unwrap_or_default()
    }
}
