//! One file operation in a drive's queue.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use super::class::IoClass;
use super::drive_queue::DriveQueue;
use super::scheduler::Ticket;
use crate::time::{Instant, timeout};

/// A smaller write only reaches the page cache, and is charged when it is synced.
pub(crate) const BULK_BYTES_MIN: usize = 64 << 10;
/// What a sync or a truncation is charged, apart from the bytes that it writes back.
const SYNC_BYTES: u64 = 64 << 10;
/// After this long without a grant, the pieces in flight no longer count. One read of a bad sector,
/// or a task that is not polled, would otherwise stop all work on the drive.
const STALL: Duration = Duration::from_millis(100);

/// An operation that goes to its drive in pieces. The current piece counts as in flight until the
/// next one is requested or the transfer is dropped, so drop it before starting another.
pub(crate) struct Transfer {
    queue: Arc<DriveQueue>,
    class: IoClass,
    is_write: bool,
    bytes_left: u64,
    ticket: Option<Ticket>,
}

impl Transfer {
    /// A read of `bytes`, in the class of the running task.
    pub fn read(queue: Arc<DriveQueue>, bytes: usize) -> Transfer {
        let class = IoClass::current_or(IoClass::Read);
        Transfer { queue, class, is_write: false, bytes_left: bytes as u64, ticket: None }
    }

    /// A write of `bytes`, in the class of the running task.
    pub fn write(queue: Arc<DriveQueue>, bytes: u64) -> Transfer {
        let class = IoClass::current_or(IoClass::Ingest);
        Transfer { queue, class, is_write: true, bytes_left: bytes, ticket: None }
    }

    /// Waits until a sync or a truncation may run, which cannot be split.
    pub async fn sync(queue: Arc<DriveQueue>, dirty_bytes: u64) -> Transfer {
        let mut transfer = Transfer::write(queue, SYNC_BYTES + dirty_bytes);
        transfer.next_piece().await;
        transfer
    }

    /// Waits until the next piece may run, and returns its length: whole blocks, except for the last
    /// piece. `None` after that one.
    pub async fn next_piece(&mut self) -> Option<usize> {
        // Unlike a drop, this call shows that the previous piece was not abandoned.
        if self.is_write && self.ticket.is_some() {
            self.queue.count_completed_write();
        }
        if self.bytes_left == 0 {
            self.release();
            return None;
        }
        let ticket = self.queue.submit(self.ticket.take(), self.class, self.bytes_left);
        self.ticket = Some(ticket);
        let bytes = match self.queue.poll(ticket, Waker::noop()) {
            Some(bytes) => bytes,
            // Boxed to keep the future of every file operation small.
            None => Box::pin(wait_for_grant(&self.queue, ticket)).await,
        };
        self.bytes_left -= bytes;
        Some(bytes as usize)
    }

    fn release(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.queue.release(ticket);
        }
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.release();
    }
}

async fn wait_for_grant(queue: &DriveQueue, ticket: Ticket) -> u64 {
    let began = Instant::now();
    loop {
        let grants = queue.grants();
        let granted =
            poll_fn(|cx| queue.poll(ticket, cx.waker()).map_or(Poll::Pending, Poll::Ready));
        if let Ok(bytes) = timeout(STALL, granted).await {
            queue.count_wait(ticket, began.elapsed());
            return bytes;
        }
        queue.bypass_if_stalled(grants);
    }
}
