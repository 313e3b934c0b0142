//! Limits the fetches of one topic that are in flight together. Shared by the threads of the port.
//!
//! Each of them reserves the largest response. The readers that one batch wakes would otherwise
//! fill their topic's share of the budget with reservations, and leave no room for a new reader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use metadata::{NodeId, TopicId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::error::{GatewayError, Result};

const BUDGET_PER_PERMIT: usize = 256 << 20;
const PERMITS_MIN: usize = 2;
const PERMITS_MAX: usize = 32;
/// The readers behind a leader that hangs must learn of that too.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The fetches that share permits. A slow leader or a slow disk delays only its own readers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Queue {
    pub leader: NodeId,
    pub topic: TopicId,
    pub is_at_end: bool,
}

pub(crate) struct FetchPermits {
    per_queue: usize,
    /// Those that have a fetch.
    queues: Mutex<BTreeMap<Queue, Weak<Semaphore>>>,
}

impl FetchPermits {
    /// For a node with this memory budget.
    pub fn new(budget_bytes: usize) -> FetchPermits {
        let per_queue = (budget_bytes / BUDGET_PER_PERMIT).clamp(PERMITS_MIN, PERMITS_MAX);
        FetchPermits { per_queue, queues: Mutex::default() }
    }

    pub(super) async fn acquire(&self, queue: Queue) -> Result<OwnedSemaphorePermit> {
        let permit = timeout(WAIT_MAX, self.semaphore_of(queue).acquire_owned()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| {
            GatewayError::Unavailable(format!("node {} responds too slowly", queue.leader.0))
        })
    }

    fn semaphore_of(&self, queue: Queue) -> Arc<Semaphore> {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        queues.get(&queue).and_then(Weak::upgrade).unwrap_or_else(|| {
            queues.retain(|_, it| it.strong_count() > 0);
            let semaphore = Arc::new(Semaphore::new(self.per_queue));
            queues.insert(queue, Arc::downgrade(&semaphore));
            semaphore
        })
    }
}
