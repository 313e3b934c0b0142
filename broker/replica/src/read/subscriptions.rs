//! Notifies a waiting fetch of the partitions that have changed since it read them.
//!
//! A [`Subscription`] lives on the shard of its fetch's connection, and may outlast the fetch. Each
//! read subscribes it to the *next* change of the partitions read, on the shard that owns them, so a
//! consumer that stops fetching soon causes no messages. The changes of one commit travel in one
//! message.
//!
//! Invariants:
//! - A partition is subscribed to before it is read, so no change falls between the two.
//! - From the moment of a change, the subscription has it or counts a notification in flight.
//! - A dropped subscription leaves nothing on any shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use context::{Router, Sharded};
use metadata::PartitionId;
use runtime::collections::{HashMap, HashSet};
use runtime::shards::ShardId;
use runtime::task::{self, Class, Task};

use crate::partitions::fetch_signal::{Changes, FetchSignal, NotificationsInFlight};
use crate::partitions::table::Partitions;

/// The shard that opened a subscription, and that shard's number for it.
type SubscriptionId = (ShardId, u64);

/// The subscriptions of this shard's fetches, and those to this shard's partitions.
pub struct Subscriptions {
    router: Rc<Router>,
    partitions: Partitions,
    next_number: Cell<u64>,
    by_id: RefCell<HashMap<SubscriptionId, Subscriber>>,
}

/// One shard's part of a subscription.
struct Subscriber {
    signal: Rc<FetchSignal>,
    /// The partitions that may hold the signal.
    partitions: HashSet<PartitionId>,
    /// Sends the changes to the subscription's shard, if that is another one.
    _relay: Option<Task<()>>,
}

/// The fetch's end of a subscription.
pub struct Subscription {
    subscriptions: Rc<Subscriptions>,
    handle: SubscriptionHandle,
    signal: Rc<FetchSignal>,
    shards: BTreeSet<ShardId>,
}

/// Names a subscription to the shards that it extends to.
#[derive(Clone, Debug)]
pub struct SubscriptionHandle {
    id: SubscriptionId,
    in_flight: NotificationsInFlight,
}

impl Subscriptions {
    pub(crate) fn new(router: &Rc<Router>, partitions: &Partitions) -> Rc<Subscriptions> {
        router.register(Subscriptions {
            router: router.clone(),
            partitions: partitions.clone(),
            next_number: Cell::new(0),
            by_id: RefCell::default(),
        })
    }

    /// A subscription without partitions, for a fetch on this shard.
    pub fn open(self: &Rc<Self>) -> Subscription {
        let handle = SubscriptionHandle {
            id: (self.router.id, self.next_number()),
            in_flight: NotificationsInFlight::new(self.router.count),
        };
        let signal = self.subscribe(&handle, []);
        let shards = BTreeSet::from([self.router.id]);
        Subscription { subscriptions: self.clone(), handle, signal, shards }
    }

    /// Subscribes to the next change of partitions of this shard. Returns the signal through which
    /// this shard notifies the subscription.
    ///
    /// Call it in the synchronous part of a message: a future could start after the subscription
    /// has ended.
    pub fn subscribe(
        self: &Rc<Self>,
        handle: &SubscriptionHandle,
        partitions: impl IntoIterator<Item = PartitionId>,
    ) -> Rc<FetchSignal> {
        let mut by_id = self.by_id.borrow_mut();
        let subscriber = by_id.entry(handle.id).or_insert_with(|| self.subscriber(handle));

        for id in partitions {
            let Some(partition) = self.partitions.get(id) else {
                // It may arrive before the read reaches it.
                subscriber.signal.note_change(id);
                continue;
            };
            partition.waiters.borrow_mut().wait_for_change(&subscriber.signal);
            subscriber.partitions.insert(id);
        }
        subscriber.signal.clone()
    }

    /// The number of subscriptions that this shard knows.
    pub fn count(&self) -> usize {
        self.by_id.borrow().len()
    }

    fn next_number(&self) -> u64 {
        let number = self.next_number.get();
        self.next_number.set(number + 1);
        number
    }

    fn subscriber(self: &Rc<Self>, handle: &SubscriptionHandle) -> Subscriber {
        let partitions = HashSet::default();
        if handle.id.0 == self.router.id {
            let signal = FetchSignal::new(self.next_number());
            return Subscriber { signal, partitions, _relay: None };
        }

        let in_flight = handle.in_flight.clone();
        let signal = FetchSignal::relayed(self.next_number(), in_flight, self.router.id);
        let relay = self.clone().run_relay_loop(handle.clone(), signal.clone());
        let relay = task::spawn(Class::Latency, relay);
        Subscriber { signal, partitions, _relay: Some(relay) }
    }

    async fn run_relay_loop(self: Rc<Self>, handle: SubscriptionHandle, signal: Rc<FetchSignal>) {
        let from = self.router.id;
        loop {
            signal.fired().await;
            let changed = signal.take_changes();
            let handle = handle.clone();
            self.send_to(handle.id.0, move |home| home.receive(&handle, from, changed));
        }
    }

    fn receive(&self, handle: &SubscriptionHandle, from: ShardId, changed: Changes) {
        handle.in_flight.count_received(from);
        if let Some(subscriber) = self.by_id.borrow().get(&handle.id) {
            for partition in changed {
                subscriber.signal.note_change(partition);
            }
        }
    }

    fn unsubscribe(&self, id: SubscriptionId) {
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
    /// The handle with which `shards` may subscribe to their partitions.
    pub fn extend_to(&mut self, shards: impl Iterator<Item = ShardId>) -> SubscriptionHandle {
        self.shards.extend(shards);
        self.handle.clone()
    }

    /// The number of shards that hold a part of the subscription.
    pub fn shards(&self) -> usize {
        self.shards.len()
    }

    /// Resolves once [`Subscription::take_changes`] has something to return.
    pub async fn changed(&self) {
        self.signal.fired().await;
    }

    /// The partitions that have changed since the last call.
    pub fn take_changes(&self) -> Changes {
        self.signal.take_changes()
    }

    /// The shards with changes that have yet to reach [`Subscription::take_changes`], in order.
    pub fn notifying_shards(&self) -> impl Iterator<Item = ShardId> {
        self.shards.iter().copied().filter(|shard| self.handle.in_flight.has_any_from(*shard))
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let id = self.handle.id;
        for to in &self.shards {
            self.subscriptions.send_to(*to, move |there| there.unsubscribe(id));
        }
    }
}
