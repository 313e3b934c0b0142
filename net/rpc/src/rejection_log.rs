//! A rate-limited log of rejected and failed connections: one line per address per minute.
//!
//! All of them are counted, but a client that reconnects in a loop cannot flood the log. The
//! address table is bounded; when it is full, the oldest address is evicted.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use limiter::LogLimiter;
use runtime::time::Instant;

/// The minimum interval between log lines for one address.
const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of addresses tracked.
const ADDRESSES_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct RejectionLog {
    last: RefCell<BTreeMap<String, LogLimiter>>,
    rejected: Cell<u64>,
    logged: Cell<u64>,
}

impl RejectionLog {
    /// Records that the connection from or to `address` ended because of `reason`.
    pub fn note(&self, address: &str, reason: &dyn std::fmt::Display) {
        self.rejected.set(self.rejected.get() + 1);
        if !self.is_due(address) {
            return;
        }
        self.logged.set(self.logged.get() + 1);
        tracing::warn!(address, "peer connection rejected: {reason}");
    }

    fn is_due(&self, address: &str) -> bool {
        let mut last = self.last.borrow_mut();
        if last.len() >= ADDRESSES_MAX && !last.contains_key(address) {
            let oldest = last.iter().min_by_key(|(_, it)| it.window_start());
            oldest.map(|(key, _)| key.clone()).and_then(|oldest| last.remove(&oldest));
        }
        let limiter = last.entry(address.to_owned()).or_default();
        limiter.admit(1, INTERVAL, Instant::now().since_origin()).is_some()
    }

    /// The number of rejections, and how many of them were logged.
    pub fn counts(&self) -> (u64, u64) {
        (self.rejected.get(), self.logged.get())
    }
}
