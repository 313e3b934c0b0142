//! The flow control of one connection.
//!
//! A window costs nothing while handlers read what arrives. Only bytes that have arrived and are
//! unread take memory, so the budget counts those: `unread <= FREE_BYTES + reserved`.
//!
//! The streams' window grows while whole bodies are read promptly, and falls to its minimum when
//! unread bytes find no memory. The connection's window never closes, or requests that wait for
//! memory would stall those that have it.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use crate::budget::{Budget, Owner, Reservation, Shortage};

pub(super) const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
pub(super) const STREAM_WINDOW_BYTES_MIN: usize = 128 << 10;
/// Two round trips then lead to 8 MiB.
const GROWTH: usize = 8;
/// Bounded by the number of connections. One request may always wait with the smallest window.
const FREE_BYTES: usize = STREAM_WINDOW_BYTES_MIN;
const STEP_BYTES: usize = 64 << 10;

pub(super) struct Windows {
    /// The bytes of all bodies so far.
    pub arrived_bytes: Arc<AtomicUsize>,
    budget: Arc<Budget>,
    stream_bytes: usize,
    stream_bytes_max: usize,
    unread_bytes: usize,
    /// Of `STEP_BYTES` each.
    reserved: Vec<Arc<Reservation>>,
}

impl Windows {
    pub fn new(budget: &Arc<Budget>, body_bytes_max: usize) -> Windows {
        Windows {
            arrived_bytes: Arc::default(),
            budget: budget.clone(),
            stream_bytes: STREAM_WINDOW_BYTES_MIN,
            stream_bytes_max: body_bytes_max.max(STREAM_WINDOW_BYTES_MIN),
            unread_bytes: 0,
            reserved: Vec::new(),
        }
    }

    /// The window that each stream should have.
    pub fn stream_bytes(&self) -> usize {
        self.stream_bytes
    }

    /// A handler has read `bytes` without falling behind its client.
    pub fn note_prompt_read(&mut self, bytes: usize) {
        if bytes >= self.stream_bytes / 2 && self.reserved.is_empty() {
            self.stream_bytes = (self.stream_bytes * GROWTH).min(self.stream_bytes_max);
        }
    }

    /// Counts `bytes` more as unread. After a failure the caller must drop and release them.
    pub fn hold(&mut self, bytes: usize) -> Result<(), Shortage> {
        self.unread_bytes += bytes;
        while self.reserved.len() < self.steps() {
            let step = self.budget.reservation(vec![Owner { name: "unread".into(), multiple: 1 }]);
            step.try_admit(STEP_BYTES)
                .inspect_err(|_| self.stream_bytes = STREAM_WINDOW_BYTES_MIN)?;
            self.reserved.push(step);
        }
        Ok(())
    }

    pub fn release(&mut self, bytes: usize) {
        self.unread_bytes -= bytes;
        self.reserved.truncate(self.steps());
    }

    fn steps(&self) -> usize {
        self.unread_bytes.saturating_sub(FREE_BYTES).div_ceil(STEP_BYTES)
    }
}
