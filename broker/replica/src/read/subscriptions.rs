//! Notifies a fetch session of the partitions that have changed since it read them.
//!
//! A [`Subscription`] lives on the shard of its session. Each read subscribes it to the *next*
//! change of the partitions read, on the shard that owns them, so a consumer that stops fetching
//! soon causes no messages. The changes of one commit travel in one message.
//!
//! Invariants: a partition is subscribed to before it is read, so no change falls between the two;
//! a dropped subscription leaves nothing on any shard.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use context::{Router, Sharded};
use metadata::PartitionId;
use runtime::collections::{HashMap, HashSet};
use runtime::shards::ShardId;
use runtime::task::{self, Class, Task};

use crate::partitions::table::Partitions;
use crate::partitions::waiters::{Changes, FetchSignal};
use crate::read::part::ReadPart;
use crate::read::watcher::{WatchId, Watcher};

/// The subscriptions of this shard's sessions, and those to this shard's partitions.
pub struct Subscriptions {
    router: Rc<Router>,
    partitions: Partitions,
    watcher: Rc<Watcher>,
    by_id: RefCell<HashMap<WatchId, Subscriber>>,
}

/// One shard's part of a subscription.
struct Subscriber {
    signal: Rc<FetchSignal>,
    /// The partitions that may hold the signal.
    partitions: HashSet<PartitionId>,
    /// Sends the changes to the session's shard, if that is another one.
    _relay: Option<Task<()>>,
}

/// The session's end of a subscription.
pub struct Subscription {
    subscriptions: Rc<Subscriptions>,
    id: WatchId,
    signal: Rc<FetchSignal>,
    shards: BTreeSet<ShardId>,
}

impl Subscriptions {
    pub(crate) fn new(
        router: &Rc<Router>,
        partitions: &Partitions,
        watcher: &Rc<Watcher>,
    ) -> Rc<Subscriptions> {
        router.register(Subscriptions {
            router: router.clone(),
            partitions: partitions.clone(),
            watcher: watcher.clone(),
            by_id: RefCell::default(),
        })
    }

    /// A subscription without partitions, for a session on this shard.
    pub fn open(self: &Rc<Self>) -> Subscription {
        let id = (self.router.id, self.watcher.next_watch());
        let subscriber = self.subscriber(id);
        let signal = subscriber.signal.clone();
        self.by_id.borrow_mut().insert(id, subscriber);
        Subscription { subscriptions: self.clone(), id, signal, shards: BTreeSet::from([id.0]) }
    }

    /// Subscribes to the next change of partitions that this shard is about to read. `id` comes
    /// from [`Subscription::extend_to`].
    pub fn subscribe(self: &Rc<Self>, id: WatchId, parts: &[ReadPart]) {
        let mut by_id = self.by_id.borrow_mut();
        let subscriber = by_id.entry(id).or_insert_with(|| self.subscriber(id));
        for part in parts {
            let Some(partition) = self.partitions.get(part.partition) else {
                // It may arrive before the read reaches it.
                subscriber.signal.note_change(part.partition);
                continue;
            };
            partition.waiters.borrow_mut().wait_for_change(&subscriber.signal);
            subscriber.partitions.insert(part.partition);
        }
    }

    /// The number of subscriptions that this shard knows.
    pub fn count(&self) -> usize {
        self.by_id.borrow().len()
    }

    fn subscriber(self: &Rc<Self>, id: WatchId) -> Subscriber {
        let signal = FetchSignal::collecting(self.watcher.next_watch());
        let relay = (id.0 != self.router.id)
            .then(|| task::spawn(Class::Latency, self.clone().run_relay_loop(id, signal.clone())));
        Subscriber { signal, partitions: HashSet::default(), _relay: relay }
    }

    async fn run_relay_loop(self: Rc<Self>, id: WatchId, signal: Rc<FetchSignal>) {
        loop {
            signal.fired().await;
            let changed = signal.take_changes();
            self.send_to(id.0, move |home| {
                if let Some(subscriber) = home.by_id.borrow().get(&id) {
                    changed.into_iter().for_each(|it| subscriber.signal.note_change(it));
                }
            });
        }
    }

    fn unsubscribe(&self, id: WatchId) {
        let Some(subscriber) = self.by_id.borrow_mut().remove(&id) else { return };
        for partition in subscriber.partitions.iter().filter_map(|id| self.partitions.get(*id)) {
            partition.waiters.borrow_mut().forget(&subscriber.signal);
        }
    }
}

impl Sharded for Subscriptions {
    fn router(&self) -> &Router {
        &self.router
    }
}

impl Subscription {
    /// The id with which `shards` may subscribe to their partitions.
    pub fn extend_to(&mut self, shards: impl Iterator<Item = ShardId>) -> WatchId {
        self.shards.extend(shards);
        self.id
    }

    /// Resolves once [`Subscription::take_changes`] has something to return.
    pub async fn changed(&self) {
        self.signal.fired().await;
    }

    /// The partitions that have changed since the last call.
    pub fn take_changes(&self) -> Changes {
        self.signal.take_changes()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let id = self.id;
        for to in &self.shards {
            self.subscriptions.send_to(*to, move |there| there.unsubscribe(id));
        }
    }
}
