//! Where requests wait while the responses of a shard use up their memory.
//!
//! Owned by one shard. Memory becomes free as clients read. Slow readers have a queue of their own,
//! so that they delay each other and not the clients that keep up. While a request of the latter
//! waits, the sweeper closes stalled connections sooner (`deadlines`). Either way every wait ends.

use std::cell::Cell;

use runtime::sync::{Notify, Semaphore};

/// How fast a client has lately read its responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadPace {
    Prompt,
    Slow,
}

/// The requests of a shard that wait for response memory.
#[derive(Default)]
pub struct ResponseRoom {
    /// One for each [`ReadPace`].
    queues: [Queue; 2],
    freed: Notify,
}

struct Queue {
    /// Held by the first of the requests that wait in order.
    first: Semaphore,
    waiting: Cell<usize>,
}

impl Default for Queue {
    fn default() -> Queue {
        Queue { first: Semaphore::new(1), waiting: Cell::new(0) }
    }
}

/// Counts a waiter until it is dropped.
struct Waiting<'a>(&'a Cell<usize>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl ResponseRoom {
    /// Whether a request of a client with this pace waits.
    pub fn is_awaited(&self, pace: ReadPace) -> bool {
        self.queues[pace as usize].waiting.get() > 0
    }

    /// Reports that response memory was freed.
    pub fn notify_freed(&self) {
        if self.queues.iter().any(|queue| queue.waiting.get() > 0) {
            self.freed.notify_waiters();
        }
    }

    /// Waits until `has_room`. Safe to cancel.
    pub async fn wait(&self, pace: ReadPace, has_room: impl Fn() -> bool) {
        let _waiting = self.enter(pace);
        while !has_room() {
            self.freed.notified().await;
        }
    }

    /// Like [`ResponseRoom::wait`], but first come, first served. The next request checks for room
    /// once the caller has yielded, so the caller must take its memory before that.
    pub async fn wait_in_order(&self, pace: ReadPace, has_room: impl Fn() -> bool) {
        let _waiting = self.enter(pace);
        let _first = self.queues[pace as usize].first.acquire(1).await;
        self.wait(pace, has_room).await;
    }

    fn enter(&self, pace: ReadPace) -> Waiting<'_> {
        let waiting = &self.queues[pace as usize].waiting;
        waiting.set(waiting.get() + 1);
        Waiting(waiting)
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn requests_get_room_in_order_and_neither_slow_readers_nor_cancelled_requests_are_ahead() {
        let (room, has_room) = (ResponseRoom::default(), Cell::new(false));
        let cx = &mut Context::from_waker(Waker::noop());
        let [mut slow, mut first, mut second, mut third] =
            [ReadPace::Slow, ReadPace::Prompt, ReadPace::Prompt, ReadPace::Prompt]
                .map(|pace| Box::pin(room.wait_in_order(pace, || has_room.get())));
        for request in [&mut slow, &mut first, &mut second, &mut third] {
            assert!(request.as_mut().poll(cx).is_pending());
        }
        has_room.set(true);
        room.notify_freed();
        assert!(third.as_mut().poll(cx).is_pending());
        assert!(first.as_mut().poll(cx).is_ready());
        drop(second);
        assert!(third.as_mut().poll(cx).is_ready());
        assert!(!room.is_awaited(ReadPace::Prompt) && room.is_awaited(ReadPace::Slow));
    }
}
