//! Distinguishes a write that is stalled from one that waits in the queue of a busy drive.
//!
//! An abandoned extent is written twice more, to the WAL and in a flush. That helps if the disk or the
//! file hangs. On a busy drive it would lengthen the queue, until every extent is abandoned.

use std::pin::pin;
use std::time::Duration;

use runtime::fs::drive_progress;
use runtime::time::{Instant, timeout};

/// One file may hang on a drive that is otherwise at work.
const BUSY_WAIT_MAX: Duration = Duration::from_secs(4);

/// Waits for `write` until the drive has completed nothing for `limit`. A node that writes extents
/// has only one drive.
pub(super) async fn unless_stalled<T>(
    limit: Duration,
    write: impl Future<Output = T>,
) -> Option<T> {
    let (began, mut write, mut wait) = (Instant::now(), pin!(write), limit);
    while !wait.is_zero() {
        if let Ok(written) = timeout(wait, write.as_mut()).await {
            return Some(written);
        }
        let progress = drive_progress().filter_map(|drive| drive.last_piece_end).max()?;
        let deadline = (progress + limit).min(began + BUSY_WAIT_MAX);
        wait = deadline.saturating_duration_since(Instant::now());
    }
    None
}
