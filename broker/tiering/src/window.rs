//! Limits the bytes that a shard has on their way to or from the store, so that a slow store
//! finishes a few requests in time instead of none of many.
//!
//! The limit starts at one block. It doubles while requests take less than a third of the timeout,
//! and falls when they take more than two thirds or fail. One request is always allowed.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use remote_log::StoreError;
use runtime::Mutant;
use runtime::sync::Notify;
use runtime::time::Instant;

use crate::limits::BLOCK_BYTES;

/// The transfers of one direction.
pub(crate) struct Window {
    timeout: Duration,
    limit_bytes: Cell<usize>,
    used_bytes: Cell<usize>,
    freed: Notify,
}

impl Window {
    /// `timeout` is the store's for one request.
    pub fn new(timeout: Duration) -> Rc<Window> {
        let (limit_bytes, used_bytes) = (Cell::new(BLOCK_BYTES), Cell::new(0));
        Rc::new(Window { timeout, limit_bytes, used_bytes, freed: Notify::new() })
    }

    /// The bytes that further transfers may have.
    pub fn room(&self) -> usize {
        if Mutant::UploadsIgnoreStoreSpeed.is_on() {
            return usize::MAX;
        }
        self.limit_bytes.get().saturating_sub(self.used_bytes.get())
    }

    /// Waits until there is room, and returns it.
    pub async fn wait_for_room(&self) -> usize {
        while self.room() == 0 {
            self.freed.notified().await;
        }
        self.room()
    }

    /// Counts `bytes` until the transfer is dropped, whether or not they fit.
    pub fn begin(self: &Rc<Self>, bytes: usize) -> Transfer {
        self.used_bytes.set(self.used_bytes.get() + bytes);
        Transfer { window: self.clone(), bytes }
    }

    /// `shared_bytes` were on their way with a request that `took` this long, or failed.
    fn adapt(&self, shared_bytes: usize, took: Option<Duration>) {
        let limit = self.limit_bytes.get();
        let limit = match took {
            Some(took) if took < self.timeout / 3 => limit.max(2 * shared_bytes),
            // The time may be latency, which more bytes would not add to.
            Some(took) if took < self.timeout * 2 / 3 => limit.max(shared_bytes + BLOCK_BYTES / 4),
            Some(_) => limit.min(shared_bytes / 2),
            None => limit.min(shared_bytes / 4),
        };
        self.limit_bytes.set(limit.max(BLOCK_BYTES));
    }
}

/// The share of one request in a [`Window`].
pub(crate) struct Transfer {
    window: Rc<Window>,
    bytes: usize,
}

impl Transfer {
    /// Awaits the request, and adapts the window to its outcome.
    pub async fn run<T>(
        self,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let (window, began) = (&self.window, Instant::now());
        let before = window.used_bytes.get();
        let outcome = request.await;
        if !matches!(outcome, Err(StoreError::NotFound)) {
            window.adapt(
                before.max(window.used_bytes.get()),
                outcome.is_ok().then(|| began.elapsed()),
            );
        }
        outcome
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.window.used_bytes.set(self.window.used_bytes.get() - self.bytes);
        self.window.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);
    const BYTES_MAX: usize = 32 * BLOCK_BYTES;

    /// Fills the window for some rounds; returns the bytes and the duration of each.
    fn rounds(window: &Window, blocks_per_second: f64) -> Vec<(usize, Duration)> {
        let round = |_| {
            let bytes = window.room().min(BYTES_MAX);
            let took =
                Duration::from_secs_f64(bytes as f64 / BLOCK_BYTES as f64 / blocks_per_second);
            window.adapt(bytes, (took < TIMEOUT).then_some(took));
            (bytes, took)
        };
        (0..50).map(round).collect()
    }

    #[test]
    fn a_fast_store_is_soon_used_fully_and_a_slow_one_never_times_out() {
        assert_eq!(rounds(&Window::new(TIMEOUT), 100.0)[5].0, BYTES_MAX);
        for speed in [0.05, 0.2, 0.8] {
            assert!(
                rounds(&Window::new(TIMEOUT), speed).iter().all(|it| it.1 < TIMEOUT),
                "{speed}"
            );
        }
    }

    #[test]
    fn a_store_that_becomes_slow_costs_few_timeouts() {
        let window = Window::new(TIMEOUT);
        rounds(&window, 100.0);
        assert_eq!(rounds(&window, 0.1).iter().filter(|it| it.1 >= TIMEOUT).count(), 2);
    }
}
