//! Repeats an operation on a link while the node says that it may succeed later.

use crate::output::note;
use anyhow::{Result, bail};
use client::{ClientError, Links};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const NOTE_INTERVAL: Duration = Duration::from_secs(5);

/// After `timeout`, fails with the message that `gave_up` makes of the last reason.
pub(super) fn until_possible<T>(
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<T, ClientError>,
    gave_up: impl Fn(&str) -> String,
) -> Result<T> {
    let (began, mut noted) = (Instant::now(), None::<Instant>);
    loop {
        let reason = match attempt() {
            Ok(done) => return Ok(done),
            Err(error) if !Links::is_not_drained(&error) => return Err(error.into()),
            Err(ClientError::Refused { reason, .. }) => reason,
            Err(other) => other.to_string(),
        };
        if began.elapsed() >= timeout {
            bail!(gave_up(&reason));
        }
        if noted.is_none_or(|at| at.elapsed() >= NOTE_INTERVAL) {
            note(&format!("waiting: {reason}"));
            noted = Some(Instant::now());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
