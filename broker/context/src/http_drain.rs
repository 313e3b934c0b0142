//! The HTTP requests that a shutdown waits for. The ports' threads count them, and shard 0 waits.
//!
//! A request is counted before it reads the flag, and a shutdown sets the flag before it reads the
//! count. So every request is either waited for or rejected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use runtime::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The requests in progress on all HTTP ports of a node.
#[derive(Debug, Default)]
pub struct HttpDrain {
    has_begun: AtomicBool,
    requests: AtomicUsize,
}

/// Delays a shutdown until it is dropped.
#[derive(Debug)]
pub struct AcceptedRequest(Arc<HttpDrain>);

impl HttpDrain {
    /// Counts a request, unless the node is stopping.
    pub fn accept(self: &Arc<Self>) -> Option<AcceptedRequest> {
        self.requests.fetch_add(1, SeqCst);
        // Dropping it ends the count, also for a rejected request.
        let request = AcceptedRequest(self.clone());
        (!self.has_begun()).then_some(request)
    }

    /// Whether the node is stopping. A request without an end of its own must end then.
    pub fn has_begun(&self) -> bool {
        self.has_begun.load(SeqCst)
    }

    /// Accepts no further request, and waits for the others. Returns how many outlast `timeout`.
    pub async fn run(&self, timeout: Duration) -> usize {
        self.has_begun.store(true, SeqCst);
        let began = Instant::now();
        loop {
            let requests = self.requests.load(SeqCst);
            if requests == 0 || began.elapsed() >= timeout {
                return requests;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}

impl Drop for AcceptedRequest {
    fn drop(&mut self) {
        self.0.requests.fetch_sub(1, SeqCst);
    }
}
