//! Where requests wait while the responses of a shard use up their memory.
//!
//! Owned by one shard. Memory becomes free as clients read. While a request waits here, the sweeper
//! closes connections whose clients have stopped reading (`deadlines`), so every wait ends.

use std::cell::Cell;

use runtime::sync::{Notify, Semaphore};

/// The requests of a shard that wait for response memory.
pub struct ResponseRoom {
    /// Held by the first of the requests that wait in order.
    queue: Semaphore,
    freed: Notify,
    waiting: Cell<usize>,
}

/// Counts a waiter until it is dropped.
struct Waiting<'a>(&'a Cell<usize>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl Default for ResponseRoom {
    fn default() -> ResponseRoom {
        ResponseRoom { queue: Semaphore::new(1), freed: Notify::new(), waiting: Cell::new(0) }
    }
}

impl ResponseRoom {
    /// Whether any request waits.
    pub fn is_awaited(&self) -> bool {
        self.waiting.get() > 0
    }

    /// Reports that response memory was freed.
    pub fn notify_freed(&self) {
        if self.is_awaited() {
            self.freed.notify_waiters();
        }
    }

    /// Waits until `has_room`. Safe to cancel.
    pub async fn wait(&self, has_room: impl Fn() -> bool) {
        let _waiting = self.enter();
        while !has_room() {
            self.freed.notified().await;
        }
    }

    /// Like [`ResponseRoom::wait`], but first come, first served. The next request checks for room
    /// once the caller has yielded, so the caller must take its memory before that.
    pub async fn wait_in_order(&self, has_room: impl Fn() -> bool) {
        let _waiting = self.enter();
        let _first = self.queue.acquire(1).await;
        self.wait(has_room).await;
    }

    fn enter(&self) -> Waiting<'_> {
        self.waiting.set(self.waiting.get() + 1);
        Waiting(&self.waiting)
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn requests_get_room_in_order_and_a_cancelled_one_leaves_the_queue() {
        let (room, has_room) = (ResponseRoom::default(), Cell::new(false));
        let cx = &mut Context::from_waker(Waker::noop());
        let [mut first, mut second, mut third] =
            [(); 3].map(|()| Box::pin(room.wait_in_order(|| has_room.get())));
        for request in [&mut first, &mut second, &mut third] {
            assert!(request.as_mut().poll(cx).is_pending());
        }
        has_room.set(true);
        room.notify_freed();
        assert!(third.as_mut().poll(cx).is_pending());
        assert!(first.as_mut().poll(cx).is_ready());
        drop(second);
        assert!(third.as_mut().poll(cx).is_ready());
        assert!(!room.is_awaited());
    }
}
