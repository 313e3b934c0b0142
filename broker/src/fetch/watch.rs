//! Watches this shard's partitions for updates, on behalf of a fetch accepted by any shard.
//!
//! Runs on the shard that owns the partitions. A watch has no timer: the fetch that started it
//! always ends it.
//!
//! Invariant: a partition holds only active watches. A watch that ends, on an update or with its
//! fetch, unregisters from all its partitions, so repeated polls of an idle partition leak nothing.

use std::rc::Rc;

use runtime::shards::ShardId;

use crate::ids::PartitionId;
use crate::partition::FetchSignal;
use crate::shard::Shard;

/// The shard that accepted the fetch, and that shard's sequence number for the watch.
pub type WatchId = (ShardId, u64);

/// The partitions that a fetch waits for on this shard.
pub struct Watch {
    signal: Rc<FetchSignal>,
    /// Each partition with the high watermark that the fetch saw.
    parts: Vec<(PartitionId, i64)>,
}

impl Shard {
    /// Starts watching `parts`. Resolves at their first update or after [`Shard::end_watch`];
    /// resolves immediately if a high watermark has changed since the fetch saw it or a partition
    /// is gone.
    ///
    /// The watch is registered by the call, not by the first poll, so an end message sent right
    /// after it always finds it.
    pub fn watch(
        self: Rc<Self>,
        id: WatchId,
        parts: Vec<(PartitionId, i64)>,
    ) -> impl Future<Output = ()> {
        let signal = FetchSignal::new(self.next_watch());
        for (partition, seen) in &parts {
            let Some(partition) = self.partition(*partition) else {
                signal.fire();
                break;
            };
            let mut state = partition.state.borrow_mut();
            if state.high_watermark() != *seen {
                signal.fire();
                break;
            }
            state.waiters.wait_for_change(&signal);
        }
        self.watches.borrow_mut().insert(id, Watch { signal: signal.clone(), parts });
        async move {
            signal.fired().await;
            self.end_watch(id);
        }
    }

    /// Ends a watch if it is still active.
    pub fn end_watch(&self, id: WatchId) {
        let Some(Watch { signal, parts }) = self.watches.borrow_mut().remove(&id) else {
            return;
        };
        for (partition, _) in &parts {
            if let Some(partition) = self.partition(*partition) {
                partition.state.borrow_mut().waiters.forget(&signal);
            }
        }
        signal.fire();
    }
}
