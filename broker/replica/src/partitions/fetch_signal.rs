//! The signal with which the partitions of one shard notify one subscription.
//!
//! A signal lives on the shard that owns the partitions. Only its count of notifications in flight
//! is shared, with the shard of the subscription.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Poll, Waker};

use metadata::PartitionId;
use runtime::shards::ShardId;
use smallvec::SmallVec;

/// The partitions that have changed. At a low rate there is one, which needs no allocation.
pub type Changes = SmallVec<PartitionId, 1>;

/// For each shard, its notifications that one subscription has yet to receive.
///
/// A notification counts from the change itself. So a client cannot learn of a change, and then
/// reach the subscription's shard before the count does.
#[derive(Clone, Debug)]
pub(crate) struct NotificationsInFlight(Arc<[AtomicU32]>);

impl NotificationsInFlight {
    pub fn new(shards: usize) -> NotificationsInFlight {
        NotificationsInFlight((0..shards).map(|_| AtomicU32::new(0)).collect())
    }

    pub fn has_any_from(&self, shard: ShardId) -> bool {
        self.0[shard.index()].load(Ordering::Acquire) > 0
    }

    pub fn count_received(&self, from: ShardId) {
        let before = self.0[from.index()].fetch_sub(1, Ordering::AcqRel);
        assert!(before > 0, "shard {from} sent a notification that it had not counted");
    }

    fn count_raised(&self, by: ShardId) {
        self.0[by.index()].fetch_add(1, Ordering::AcqRel);
    }
}

/// Fires when any partition that it is registered with changes.
#[derive(Debug)]
pub struct FetchSignal {
    pub(super) number: u64,
    /// The partitions that have fired it.
    changes: RefCell<Changes>,
    waker: RefCell<Option<Waker>>,
    /// If the subscription is on another shard: its counts, and this shard.
    relayed: Option<(NotificationsInFlight, ShardId)>,
}

impl FetchSignal {
    /// An unfired signal. On each shard, `number` must grow with every new signal.
    pub(crate) fn new(number: u64) -> Rc<FetchSignal> {
        Rc::new(FetchSignal::unfired(number))
    }

    /// A signal of shard `here`, each of whose firings becomes one message to another shard.
    pub(crate) fn relayed(
        number: u64,
        in_flight: NotificationsInFlight,
        here: ShardId,
    ) -> Rc<FetchSignal> {
        Rc::new(FetchSignal { relayed: Some((in_flight, here)), ..FetchSignal::unfired(number) })
    }

    fn unfired(number: u64) -> FetchSignal {
        FetchSignal {
            number,
            changes: RefCell::default(),
            waker: RefCell::default(),
            relayed: None,
        }
    }

    /// Fires the signal for a change of `partition`.
    pub fn note_change(&self, partition: PartitionId) {
        if !self.has_fired()
            && let Some((in_flight, here)) = &self.relayed
        {
            in_flight.count_raised(*here);
        }

        self.changes.borrow_mut().push(partition);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    pub(super) fn has_fired(&self) -> bool {
        !self.changes.borrow().is_empty()
    }

    /// Resets the signal, and returns the partitions that have fired it.
    pub(crate) fn take_changes(&self) -> Changes {
        self.changes.take()
    }

    /// Resolves once fired.
    pub(crate) async fn fired(&self) {
        std::future::poll_fn(|cx| {
            if self.has_fired() {
                return Poll::Ready(());
            }
            self.waker.replace(Some(cx.waker().clone()));
            Poll::Pending
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_changes_of_one_message_count_as_one_notification_until_it_is_received() {
        let partition = |index| PartitionId { topic: crate::fixture::TOPIC, index };
        let in_flight = NotificationsInFlight::new(2);
        let signal = FetchSignal::relayed(0, in_flight.clone(), ShardId(1));

        signal.note_change(partition(0));
        signal.note_change(partition(1));
        assert!(in_flight.has_any_from(ShardId(1)) && !in_flight.has_any_from(ShardId(0)));

        assert_eq!(signal.take_changes().len(), 2);
        signal.note_change(partition(2));
        in_flight.count_received(ShardId(1));
        assert!(in_flight.has_any_from(ShardId(1)), "the second message is on its way");

        in_flight.count_received(ShardId(1));
        assert!(!in_flight.has_any_from(ShardId(1)));
    }
}
