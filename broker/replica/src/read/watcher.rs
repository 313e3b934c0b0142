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

use crate::handles::raft::{Raft, is_leaderless};
use crate::partitions::table::Partitions;
use crate::partitions::waiters::FetchSignal;

/// The shard that accepted the fetch, and that shard's sequence number for the watch.
pub type WatchId = (ShardId, u64);

/// The partitions that a fetch waits for on this shard.
struct Watch {
    signal: Rc<FetchSignal>,
    /// Each partition with the high watermark that the fetch saw.
    parts: Vec<(PartitionId, Offset)>,
}

/// Notifies waiting fetches of updates.
pub struct Watcher {
    partitions: Partitions,
    raft: Rc<Raft>,
    watches: RefCell<HashMap<WatchId, Watch>>,
    watch_number: Cell<u64>,
}

impl Watcher {
    pub(crate) fn new(partitions: &Partitions, raft: &Rc<Raft>) -> Rc<Watcher> {
        Rc::new(Watcher {
            partitions: partitions.clone(),
            raft: raft.clone(),
            watches: RefCell::default(),
            watch_number: Cell::new(0),
        })
    }

    /// The next watch number of this shard; the numbers increase.
    pub fn next_watch(&self) -> u64 {
        self.watch_number.replace(self.watch_number.get() + 1)
    }

    /// Starts watching `parts`. Resolves at their first update or after `Watcher::end_watch`;
    /// resolves immediately if a high watermark has changed since the fetch saw it or a partition
    /// is gone or leaderless.
    ///
    /// The watch is registered by the call, not by the first poll, so an end message sent right
    /// after it always finds it.
    pub fn watch(
        self: &Rc<Self>,
        id: WatchId,
        parts: Vec<(PartitionId, Offset)>,
    ) -> impl Future<Output = ()> + use<> {
        let signal = FetchSignal::new(self.next_watch());
        for (partition, seen) in &parts {
            let Some(partition) = self.partitions.get(*partition) else {
                signal.fire();
                break;
            };
            let state = partition.state.borrow();
            let is_cut_off = !state.leads() && is_leaderless(&self.raft, state.group());
            if state.high_watermark() != seen.0 || is_cut_off {
                signal.fire();
                break;
            }
            partition.waiters.borrow_mut().wait_for_change(&signal);
        }
        self.watches.borrow_mut().insert(id, Watch { signal: signal.clone(), parts });
        let watcher = self.clone();
        async move {
            signal.fired().await;
            watcher.end_watch(id);
        }
    }

    /// The number of active watches.
    pub fn count(&self) -> usize {
        self.watches.borrow().len()
    }

    /// Ends a watch if it is still active.
    pub fn end_watch(&self, id: WatchId) {
        let Some(Watch { signal, parts }) = self.watches.borrow_mut().remove(&id) else {
            return;
        };
        for (partition, _) in &parts {
            if let Some(partition) = self.partitions.get(*partition) {
                partition.waiters.borrow_mut().forget(&signal);
            }
        }
        signal.fire();
    }
}
