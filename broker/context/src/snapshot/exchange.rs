//! Passes requests for a snapshot from side threads to shard 0, and collections back.
//!
//! Nothing is collected until it is requested, and concurrent requests share one collection. Shard 0
//! takes only the lock `handover`, which is never held for more than a few moves.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use super::{Collection, Snapshot};

/// The meeting point of a node's collector and its readers.
#[derive(Debug, Default)]
pub struct SnapshotExchange {
    handover: Mutex<Handover>,
    latest: Mutex<Arc<Snapshot>>,
}

#[derive(Debug, Default)]
struct Handover {
    /// Set once the collector has started.
    collector: Option<Waker>,
    /// Set from the first request until the collection that serves it is published.
    is_requested: bool,
    /// Counts the published collections.
    round: u64,
    readers: Vec<Waker>,
    unassembled: Option<Collection>,
}

impl SnapshotExchange {
    /// The next snapshot, or an empty one if the node has not started. Runs on any executor.
    pub async fn next(&self) -> Arc<Snapshot> {
        self.collected().await;
        self.latest()
    }

    /// Waits for the next collection and leaves its assembly to [`Self::latest`], so a shard may
    /// call it.
    pub async fn collected(&self) {
        let mut requested_in = None;
        let published = poll_fn(|cx| {
            let mut handover = lock(&self.handover);
            let Some(collector) = handover.collector.clone() else { return Poll::Ready(()) };
            if *requested_in.get_or_insert(handover.round) != handover.round {
                return Poll::Ready(());
            }
            if !handover.readers.iter().any(|reader| reader.will_wake(cx.waker())) {
                handover.readers.push(cx.waker().clone());
            }
            handover.is_requested = true;
            drop(handover);
            collector.wake();
            Poll::Pending
        });
        published.await;
    }

    /// The last snapshot that anybody asked for. Never waits for a shard.
    pub fn latest(&self) -> Arc<Snapshot> {
        let mut latest = lock(&self.latest);
        let unassembled = lock(&self.handover).unassembled.take();
        if let Some(collection) = unassembled {
            *latest = Arc::new(collection.assemble());
        }
        latest.clone()
    }

    /// For the collector: waits until a snapshot is requested.
    pub async fn requested(&self) {
        let requested = poll_fn(|cx| {
            let mut handover = lock(&self.handover);
            handover.collector = Some(cx.waker().clone());
            if handover.is_requested { Poll::Ready(()) } else { Poll::Pending }
        });
        requested.await;
    }

    /// For the collector: completes the pending requests.
    pub fn publish(&self, collection: Collection) {
        let mut handover = lock(&self.handover);
        (handover.is_requested, handover.round) = (false, handover.round + 1);
        let _unread = handover.unassembled.replace(collection);
        let readers = std::mem::take(&mut handover.readers);
        drop(handover);
        readers.into_iter().for_each(Waker::wake);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
