//! Times out produce requests without one timer per request.
//!
//! Lives on: every shard. A commit takes a fraction of a millisecond, while a request's timeout is
//! usually 30 s. So waiting requests are only listed here, and a sweep every [`SWEEP_INTERVAL`]
//! expires the overdue ones. A timeout may be that much late; Kafka's purgatory promises no better.
//!
//! Bound: at most one entry per request of the last sweep interval, 24 bytes each plus its join.
//! A new request drops the oldest completed ones, so that their memory is reused at once.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::Duration;

use runtime::task::{self, Class};
use runtime::time::{self, Instant};

use crate::partitions::waiters::ProduceJoin;

/// The interval between sweeps, and thus the precision of a timeout.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// A deadline and the request that waits until then.
type Waiting = (Instant, Weak<ProduceJoin>);

/// The deadlines of a shard's pending produce requests.
#[derive(Default)]
pub(super) struct ProduceTimeouts {
    waiting: Rc<RefCell<VecDeque<Waiting>>>,
}

impl ProduceTimeouts {
    /// Expires `join` if it is still open after the timeout.
    pub fn watch(&self, join: &Rc<ProduceJoin>, time_limit: Duration) {
        let mut waiting = self.waiting.borrow_mut();
        // Only the sweep leaves the list empty, and it ends when it does.
        let asleep = waiting.is_empty();

        while waiting.front().is_some_and(|(_, join)| join.strong_count() == 0) {
            waiting.pop_front();
        }

        let deadline = Instant::recent() + time_limit;
        waiting.push_back((deadline, Rc::downgrade(join)));
        drop(waiting);

        if asleep {
            let waiting = self.waiting.clone();
            task::spawn(Class::Background, run_sweep_loop(waiting)).detach();
        }
    }
}

/// Runs until no request is waiting, so an idle shard has no timer.
async fn run_sweep_loop(waiting: Rc<RefCell<VecDeque<Waiting>>>) {
    loop {
        time::sleep(SWEEP_INTERVAL).await;
        let now = Instant::now();
        let mut waiting = waiting.borrow_mut();
        waiting.retain(|(deadline, join)| {
            let Some(join) = join.upgrade().filter(|j| j.is_open()) else { return false };
            let over = *deadline <= now;
            if over {
                join.expire();
            }
            !over
        });
        if waiting.is_empty() {
            return;
        }
    }
}
