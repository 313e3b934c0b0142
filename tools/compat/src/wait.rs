//! Waits for a condition, with a bound.

use anyhow::{Result, bail};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Polls until `is_met` returns true. An error counts as not met: a node or a topic may be missing
/// for a while.
pub fn until(condition: &str, mut is_met: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + TIMEOUT;
    loop {
        match is_met() {
            Ok(true) => return Ok(()),
            _ if Instant::now() < end => std::thread::sleep(POLL_INTERVAL),
            Ok(false) => bail!("timed out waiting until {condition}"),
            Err(error) => bail!("timed out waiting until {condition}: {error:#}"),
        }
    }
}
