//! What a connection is doing. That decides its deadline, and whether it makes room for a new one.
//!
//! Written by the connection's thread, and read by every thread that accepts.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The stage of a connection's requests. Connections in earlier variants are closed first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Every response is in the socket's buffer.
    Idle,
    /// The client is to send its request, or to read a large response.
    Transferring,
    /// A handler works on a request, or streams its response.
    Handling,
}

#[derive(Default)]
pub(crate) struct Activity {
    since_ns: AtomicU64,
    /// The [`Entered`] guards of each stage.
    guards: [AtomicUsize; 3],
    /// Closes the connection.
    pub close: Arc<Notify>,
}

/// Keeps a request in a stage until it is dropped.
pub(crate) struct Entered(Arc<Activity>, Stage);

impl Activity {
    /// Notes progress: the accept, a request head, or a piece of an upload or of a stream.
    pub fn renew(&self) {
        self.since_ns.store(ORIGIN.elapsed().as_nanos() as u64, Relaxed);
    }

    /// The time of the last progress.
    pub fn since(&self) -> Instant {
        *ORIGIN + Duration::from_nanos(self.since_ns.load(Relaxed))
    }

    pub fn enter(self: &Arc<Self>, stage: Stage) -> Entered {
        self.guards[stage as usize].fetch_add(1, Relaxed);
        Entered(self.clone(), stage)
    }

    /// A handler that reads its body is in both stages, and counts as transferring.
    pub fn stage(&self) -> Stage {
        let count = |stage: Stage| self.guards[stage as usize].load(Relaxed);
        match (count(Stage::Transferring), count(Stage::Handling)) {
            (0, 0) => Stage::Idle,
            (transferring, handling) if transferring >= handling => Stage::Transferring,
            _ => Stage::Handling,
        }
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        self.0.guards[self.1 as usize].fetch_sub(1, Relaxed);
    }
}
