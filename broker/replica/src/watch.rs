//! Watches this shard's partitions for updates, on behalf of a fetch accepted by any shard.
//!
//! Runs on the shard that owns the partitions. A watch has no timer: the fetch that started it
//! always ends it.
//!
//! Invariant: a partition holds only active watches. A watch that ends, on an update or with its
//! fetch, unregisters from all its partitions, so repeated polls of an idle partition leak nothing.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use metadata::{Offset, PartitionId};
use runtime::collections::HashMap;
use runtime::shards::ShardId;

use crate::shard::ReplicaShard;
use crate::waiters::FetchSignal;

/// The shard that accepted the fetch, and that shard's sequence number for the watch.
pub type WatchId = (ShardId, u64);

/// The partitions that a fetch waits for on this shard.
pub struct Watch {
    signal: Rc<FetchSignal>,
    /// Each partition with the high watermark that the fetch saw.
    parts: Vec<(PartitionId, Offset)>,
}

/// The watches of fetches that wait for data on a shard.
#[derive(Default)]
pub(crate) struct Watches {
    watches: RefCell<HashMap<WatchId, Watch>>,
    watch_number: Cell<u64>,
}

/// Notifies waiting fetches of updates.
#[derive(Clone, Copy)]
pub struct Watcher<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl Watcher<'_> {
    /// The next watch number of this shard; the numbers increase.
    pub fn next_watch(self) -> u64 {
        self.shard.watches.watch_number.replace(self.shard.watches.watch_number.get() + 1)
    }

    /// Starts watching `parts`. Resolves at their first update or after `Watcher::end_watch`;
    /// resolves immediately if a high watermark has changed since the fetch saw it or a partition
    /// is gone or leaderless.
    ///
    /// The watch is registered by the call, not by the first poll, so an end message sent right
    /// after it always finds it.
    pub fn watch(
        self,
        id: WatchId,
        parts: Vec<(PartitionId, Offset)>,
    ) -> impl Future<Output = ()> + use<> {
        let signal = FetchSignal::new(self.next_watch());
        for (partition, seen) in &parts {
            let Some(partition) = self.shard.partition(*partition) else {
                signal.fire();
                break;
            };
            let state = partition.state.borrow();
            let is_cut_off = !state.leads() && self.shard.leadership().is_leaderless(state.group());
            if state.high_watermark() != seen.0 || is_cut_off {
                signal.fire();
                break;
            }
            partition.waiters.borrow_mut().wait_for_change(&signal);
        }
        self.shard.watches.watches.borrow_mut().insert(id, Watch { signal: signal.clone(), parts });
        let shard = self.shard.clone();
        async move {
            signal.fired().await;
            shard.watcher().end_watch(id);
        }
    }

    /// The number of active watches.
    pub fn count(self) -> usize {
        self.shard.watches.watches.borrow().len()
    }

    /// Ends a watch if it is still active.
    pub fn end_watch(self, id: WatchId) {
        let Some(Watch { signal, parts }) = self.shard.watches.watches.borrow_mut().remove(&id)
        else {
            return;
        };
        for (partition, _) in &parts {
            if let Some(partition) = self.shard.partition(*partition) {
                partition.waiters.borrow_mut().forget(&signal);
            }
        }
        signal.fire();
    }
}
