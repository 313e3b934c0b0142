//! Tells a stop of the process by a signal from any other sleep of a shard.
//!
//! `SIGCONT` continues a process even if every thread blocks it, and then stays pending. Unlike the
//! effect of a handler, that is visible to a shard from its first instruction after the stop.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use super::entries::Span;
use crate::time::Instant;

static IS_ENABLED: AtomicBool = AtomicBool::new(false);
/// When a shard last asked, and so was running.
static RUNNING_NS: AtomicU64 = AtomicU64::new(0);
static STOPPED_NS: AtomicU64 = AtomicU64::new(0);
static CONTINUED_NS: AtomicU64 = AtomicU64::new(0);

fn continue_signal() -> libc::sigset_t {
    // SAFETY: an all-zero set is valid and empty.
    unsafe {
        let mut set = std::mem::zeroed();
        libc::sigaddset(&mut set, libc::SIGCONT);
        set
    }
}

/// Enables the detection. Call it before the process has a second thread.
pub fn detect_stops() {
    // SAFETY: the set is valid, and the previous mask is not asked for.
    unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &continue_signal(), std::ptr::null_mut()) };
    IS_ENABLED.store(true, SeqCst);
}

/// The latest stop, from the last call before it to the first call after it.
pub fn last_stop() -> Span {
    let now_ns = Instant::now().as_nanos();
    let (running_ns, mut pending) = (RUNNING_NS.load(SeqCst), continue_signal());
    // SAFETY: the set is valid for writing.
    let has_continued = IS_ENABLED.load(SeqCst)
        && unsafe {
            libc::sigpending(&mut pending) == 0 && libc::sigismember(&pending, libc::SIGCONT) == 1
        };
    if has_continued {
        // Published first, so that every shard sees either the signal or these times.
        STOPPED_NS.store(running_ns, SeqCst);
        CONTINUED_NS.fetch_max(Instant::now().as_nanos(), SeqCst);
        let no_wait = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the set and the timeout are valid, and no details are asked for.
        unsafe { libc::sigtimedwait(&continue_signal(), std::ptr::null_mut(), &no_wait) };
    }
    RUNNING_NS.fetch_max(now_ns, SeqCst);
    Span::from_nanos(STOPPED_NS.load(SeqCst), CONTINUED_NS.load(SeqCst))
}
