//! Waits out a shortage of file descriptors.
//!
//! A failure to open a WAL file or to sync a directory stops the node, but `EMFILE` and `ENFILE`
//! say nothing about the disk and usually pass when connections close or another program exits.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::time::{Instant, sleep};

/// How long an operation waits before it reports the shortage to its caller.
const WAIT_MAX: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// When the process may next log the shortage, in nanoseconds of the monotonic clock.
static NEXT_WARNING_NS: AtomicU64 = AtomicU64::new(0);

/// Repeats `attempt` while it fails for lack of a descriptor, for at most [`WAIT_MAX`].
pub(super) async fn wait_for_descriptor<T, F: Future<Output = io::Result<T>>>(
    attempt: impl Fn() -> F,
) -> io::Result<T> {
    let started = Instant::now();
    loop {
        match attempt().await {
            Err(error) if is_shortage(&error) && started.elapsed() < WAIT_MAX => warn(&error),
            result => return result,
        }
        sleep(RETRY_INTERVAL).await;
    }
}

fn is_shortage(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

fn warn(error: &io::Error) {
    let now = Instant::now();
    let advance = |next| (next <= now.as_nanos()).then(|| (now + WAIT_MAX).as_nanos());
    if NEXT_WARNING_NS.try_update(Ordering::Relaxed, Ordering::Relaxed, advance).is_ok() {
        tracing::warn!(
            "file operations are waiting for a free descriptor ({error}); raise LimitNOFILE or \
             `ulimit -n`, or fs.file-max if the whole host has run out"
        );
    }
}
