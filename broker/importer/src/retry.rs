//! Retries requests through restarts and elections in the target cluster.

use std::time::{Duration, Instant};

use client::{Copies, ErrorCode};

use crate::error::ImportError;

const PAUSE: Duration = Duration::from_millis(100);
/// A cluster that has just formed finalizes its format version within this time.
const FINALIZE_TIMEOUT: Duration = Duration::from_secs(10);

/// Tracks for how long transient errors have prevented any progress.
pub(crate) struct Outage {
    timeout: Duration,
    since: Option<Instant>,
}

impl Outage {
    pub fn new(timeout: Duration) -> Outage {
        Outage { timeout, since: None }
    }

    /// Records progress.
    pub fn end(&mut self) {
        self.since = None;
    }

    /// Prepares the next attempt, or returns the error if there should be none.
    pub fn pause(&mut self, copies: &mut Copies, error: ImportError) -> Result<(), ImportError> {
        let timeout = match &error {
            ImportError::Client(it) if it.code() == Some(ErrorCode::UnsupportedVersion) => {
                Some(FINALIZE_TIMEOUT)
            }
            _ => error.is_transient().then_some(self.timeout),
        };
        let lasted = self.since.get_or_insert_with(Instant::now).elapsed();
        if timeout.is_none_or(|timeout| lasted > timeout) {
            return Err(error);
        }
        std::thread::sleep(PAUSE);
        // If the refresh fails, so does the next attempt.
        let _ = copies.refresh();
        Ok(())
    }
}

/// Repeats an idempotent step until it succeeds, fails for good, or `timeout` has passed.
pub(crate) fn retry<T>(
    copies: &mut Copies,
    timeout: Duration,
    mut step: impl FnMut(&mut Copies) -> Result<T, ImportError>,
) -> Result<T, ImportError> {
    let mut outage = Outage::new(timeout);
    loop {
        match step(copies) {
            Ok(value) => return Ok(value),
            Err(error) => outage.pause(copies, error)?,
        }
    }
}
