//! Stop signals: a handler records which one arrived and writes to a socket pair.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::readiness::readable;
use crate::embedding::Embedding;
use crate::signal::StopSignal;

const SIGNALS: [(i32, StopSignal); 3] = [
    (libc::SIGTERM, StopSignal::Terminate),
    (libc::SIGINT, StopSignal::Interrupt),
    (libc::SIGHUP, StopSignal::Hangup),
];
/// How often the flag is checked while the socket cannot be polled.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub fn stop_requested() -> impl Future<Output = io::Result<StopSignal>> {
    let arrived = Arc::new(AtomicUsize::new(SIGNALS.len()));
    let embedding = Embedding::current().ok_or_else(|| register(&arrived));
    async move {
        let socket = match embedding {
            Ok(embedding) => {
                embedding.stop_requested().await;
                return Ok(StopSignal::Terminate);
            }
            Err(registered) => registered?,
        };
        loop {
            if let Some((_, signal)) = SIGNALS.get(arrived.load(Ordering::SeqCst)) {
                return Ok(*signal);
            }
            // A poll that fails for lack of memory or descriptors is not a request to stop.
            if readable(socket.as_fd()).await.is_err() {
                crate::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// A signal stores its index in `arrived` and then makes the returned socket readable.
fn register(arrived: &Arc<AtomicUsize>) -> io::Result<UnixStream> {
    let (ours, handlers) = UnixStream::pair()?;
    for (index, (number, signal)) in SIGNALS.into_iter().enumerate() {
        if signal != StopSignal::Hangup || !ignores_hangup() {
            signal_hook::flag::register_usize(number, Arc::clone(arrived), index)?;
            signal_hook::low_level::pipe::register(number, handlers.try_clone()?)?;
        }
    }
    Ok(ours)
}

pub fn ignores_hangup() -> bool {
    // SAFETY: an all-zero sigaction is valid, and without a new action the call only reads.
    unsafe {
        let mut current: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &mut current) == 0
            && current.sa_sigaction == libc::SIG_IGN
    }
}
