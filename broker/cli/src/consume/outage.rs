//! Decides whether a consumer keeps trying after a failure.

use crate::output::note;
use client::ClientError;
use std::time::{Duration, Instant};

/// Long enough for an election or the restart of a node.
const OUTAGE_MAX: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub struct Outage {
    is_bounded: bool,
    /// The first failure since the last success.
    since: Option<Instant>,
}

impl Outage {
    /// Gives up after [`OUTAGE_MAX`].
    pub fn bounded() -> Self {
        Self { is_bounded: true, since: None }
    }

    /// Never gives up on a transient failure, and notifies the user when it begins and ends.
    pub fn unbounded() -> Self {
        Self { is_bounded: false, since: None }
    }

    /// Takes the outcome of an attempt. After a failure that is worth another attempt, it pauses.
    pub fn observe(&mut self, failure: Option<ClientError>) -> Result<(), ClientError> {
        let Some(error) = failure else {
            if self.since.take().is_some() && !self.is_bounded {
                note("millrace: reading again");
            }
            return Ok(());
        };
        let is_over = self.is_bounded && self.since.is_some_and(|at| at.elapsed() > OUTAGE_MAX);
        if is_over || !error.is_transient() {
            return Err(error);
        }
        if self.since.is_none() && !self.is_bounded {
            note(&format!("millrace: retrying: {error}"));
        }
        self.since.get_or_insert_with(Instant::now);
        std::thread::sleep(RETRY_PAUSE);
        Ok(())
    }
}
