//! The shard's only WAL writer task: group commit, which waits for no timer to fill a write.
//!
//! ```text
//! nothing in flight   close all windows, start one write of everything sealed
//! nothing awaited     if all sealed entries are acknowledged from memory, wait briefly for more
//! write in flight     windows fill; memory windows are closed and accepted; messages are sent;
//!                     a group with peers closes its window whenever its last entry is committed
//! write done          record what is durable, start the next write, then deliver
//! ```
//!
//! The next write starts before the entries of the previous one are delivered, so disk I/O overlaps
//! with the broker's work. If there is nothing to deliver, the loop uses
//! [`FrameLog::write_queued_alone`], which may block. At low load each entry costs one write; under
//! load each write carries everything that arrived during the previous one.

use std::future::{Future, poll_fn};
use std::mem;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use local_store::wal::WalError;
use runtime::time::timeout;

use crate::apply::Event;
use crate::{Apply, CommitNeed, FrameLog, RaftShard, Transport};

/// The longest deferral of a write. It adds to what a power loss can take from `memory` topics.
const DEFERRAL_MAX: Duration = Duration::from_millis(5);
/// The most that is deferred. The next entry that is awaited shares a write with it.
const DEFERRED_BYTES_MAX: usize = 128 << 10;

impl<W: FrameLog> RaftShard<W> {
    /// Runs the shard until [`RaftShard::stop`] or a WAL failure. After a failure nothing more is
    /// applied, acknowledged or sent; the error is returned and the process must exit.
    ///
    /// Dropping the future during a write ends the shard in the same way.
    pub async fn run<A: Apply, T: Transport>(
        &self,
        mut apply: A,
        mut transport: T,
    ) -> Result<(), WalError> {
        let mut commit = pin!(self.write_and_deliver(&mut apply, &mut transport));
        let mut staging = pin!(self.run_staging_loop());
        let mut prompt_notices = pin!(self.run_prompt_notice_loop());
        let mut delayed_notices = pin!(self.run_delayed_notice_loop());

        let result = poll_fn(|context| {
            let committed = commit.as_mut().poll(context);
            if committed.is_pending() {
                let Poll::Pending = staging.as_mut().poll(context);
                let Poll::Pending = prompt_notices.as_mut().poll(context);
                let Poll::Pending = delayed_notices.as_mut().poll(context);
            }
            committed
        })
        .await;

        if let Err(error) = &result {
            self.state.borrow_mut().fail(error.clone());
        }
        self.closed.notify_waiters();
        self.progress.notify_waiters();
        result
    }

    async fn write_and_deliver(
        &self,
        apply: &mut impl Apply,
        transport: &mut impl Transport,
    ) -> Result<(), WalError> {
        loop {
            self.close_windows()?;
            if !self.has_queued() {
                self.dispatch(apply, transport);
                // Delivering may have opened windows or proposed; that leaves a permit in `work`.
                if self.stopping.get() && !self.has_open_work() {
                    return Ok(());
                }
                self.work.notified().await;
                continue;
            }

            let accepted = self.has_accepted();
            if accepted {
                self.dispatch(apply, transport);
            }

            let is_deferred = self.may_defer();
            if is_deferred {
                self.defer_write(apply, transport).await?;
            }

            if accepted || is_deferred {
                // Let memory-durability responses go out before the write takes the CPU.
                yield_once().await;
                self.close_windows()?;
            }

            self.state.borrow_mut().writing = true;
            let alone = !accepted && !is_deferred && !self.has_output();
            let mut write = pin!(async {
                if alone {
                    self.wal.write_queued_alone().await
                } else {
                    self.wal.write_queued().await
                }
            });

            // The first poll starts the write, so that the disk works during the dispatch.
            let mut done = poll_once(write.as_mut()).await;
            self.check_failure()?;
            self.dispatch(apply, transport);

            let durable_end = loop {
                if let Some(result) = done {
                    break result?;
                }
                done = done_or_work(write.as_mut(), self.work.notified()).await;
                if done.is_none() {
                    self.close_windows()?;
                    self.dispatch(apply, transport);
                }
            };
            self.check_failure()?;

            let mut state = self.state.borrow_mut();
            state.writing = false;
            state.written(durable_end, &*self.wal)?;
            drop(state);

            self.progress.notify_waiters();
            self.closed.notify_waiters();
        }
    }

    /// Whether nothing is known to wait for any queued frame.
    fn may_defer(&self) -> bool {
        let out = &self.state.borrow().out;
        let unawaited_frames = out.deferrable.len() + out.unaccepted_frames();
        unawaited_frames == out.queued_frames
            && out.queued_bytes < DEFERRED_BYTES_MAX
            && !self.stopping.get()
    }

    /// Accepts further entries without writing, for as long as that delays no request.
    async fn defer_write(
        &self,
        apply: &mut impl Apply,
        transport: &mut impl Transport,
    ) -> Result<(), WalError> {
        let accept = async {
            self.dispatch(apply, transport);
            while self.may_defer() {
                self.work.notified().await;
                self.close_windows()?;
                self.dispatch(apply, transport);
            }
            Ok(())
        };

        timeout(DEFERRAL_MAX, accept).await.unwrap_or(Ok(()))
    }

    fn check_failure(&self) -> Result<(), WalError> {
        self.failure().map_or(Ok(()), Err)
    }

    fn close_windows(&self) -> Result<(), WalError> {
        self.check_failure()?;
        self.state.borrow_mut().close_windows(&*self.wal)?;
        self.closed.notify_waiters();
        Ok(())
    }

    /// Whether events or messages are waiting to be dispatched.
    fn has_output(&self) -> bool {
        let state = self.state.borrow();
        !state.out.events.is_empty() || !state.out.messages.is_empty() || state.out.unstaged.is_due
    }

    fn has_accepted(&self) -> bool {
        let out = &self.state.borrow().out;
        !out.unstaged.accepted.is_empty()
            || out.events.iter().any(|event| matches!(event, Event::Accepted(_)))
    }

    fn has_queued(&self) -> bool {
        self.state.borrow().out.queued_frames > 0
    }

    fn has_open_work(&self) -> bool {
        let state = self.state.borrow();
        !state.out.events.is_empty()
            || state.out.queued_frames > 0
            || state.stats().window_bytes > 0
    }

    /// Sends messages and delivers events to the broker, without holding a borrow of the state.
    fn dispatch(&self, apply: &mut impl Apply, transport: &mut impl Transport) {
        self.stage();

        let mut state = self.state.borrow_mut();
        let mut events = mem::take(&mut state.out.events);
        let mut messages = mem::take(&mut state.out.messages);
        drop(state);

        if !messages.is_empty() {
            for (raft_group, message) in messages.drain(..) {
                #[cfg(simulation)]
                crate::observer::show_sent(raft_group, &message);
                transport.send(raft_group, message);
            }
            transport.flush();
        }

        let mut has_progress = false;
        for event in events.drain(..) {
            if let Event::Leadership(_) = &event {
                self.state.borrow_mut().note_delivery(&event);
                has_progress = true;
            }

            match event {
                Event::Committed(committed) => apply.apply(committed),
                Event::Accepted(accepted) => {
                    let position = accepted.position;
                    let need = apply.accepted(accepted);
                    if need == CommitNeed::Deferrable {
                        self.state.borrow_mut().note_deferrable(position);
                    }
                }
                Event::MajorityStaged(ticket) => apply.majority_staged(ticket),
                Event::Replicated(replicated) => apply.replicated(replicated),
                Event::Confirmed => has_progress = true,
                Event::Leadership(change) => apply.leadership_changed(change),
                Event::Membership(change) => apply.membership_changed(change),
                Event::Offered(offer) => apply.snapshot_offered(offer),
            }
        }

        // Reuse the vectors' memory, unless a callback has queued new output.
        let mut state = self.state.borrow_mut();
        if state.out.events.is_empty() {
            state.out.events = events;
        }
        if state.out.messages.is_empty() {
            state.out.messages = messages;
        }
        drop(state);

        if has_progress {
            self.progress.notify_waiters();
        }
    }
}

/// Yields so that every ready task runs first.
pub(crate) async fn yield_once() {
    let mut yielded = false;
    poll_fn(|context| {
        if yielded {
            return Poll::Ready(());
        }

        yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

/// Polls a write once, which starts it.
async fn poll_once<F: Future>(mut write: Pin<&mut F>) -> Option<F::Output> {
    poll_fn(|context| match write.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}

/// Returns the write's result, or `None` if new work arrives before it completes.
async fn done_or_work<F: Future>(
    mut write: Pin<&mut F>,
    work: impl Future<Output = ()>,
) -> Option<F::Output> {
    let mut work = pin!(work);
    poll_fn(|context| {
        if let Poll::Ready(output) = write.as_mut().poll(context) {
            return Poll::Ready(Some(output));
        }
        work.as_mut().poll(context).map(|()| None)
    })
    .await
}
