//! The timers of a shard, by deadline.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::task::Waker;

/// A timer's deadline, and a number that makes it unique.
pub(super) type TimerKey = (u64, u64);

#[derive(Default)]
pub(super) struct Timers {
    wakers: RefCell<BTreeMap<TimerKey, Waker>>,
    number: Cell<u64>,
}

impl Timers {
    pub fn add(&self, deadline_ns: u64, waker: Waker) -> TimerKey {
        self.number.update(|number| number + 1);
        let key = (deadline_ns, self.number.get());
        self.wakers.borrow_mut().insert(key, waker);
        key
    }

    /// Whether a timer has yet to fire, and will wake `waker`.
    pub fn will_wake(&self, key: TimerKey, waker: &Waker) -> bool {
        self.wakers.borrow().get(&key).is_some_and(|own| own.will_wake(waker))
    }

    pub fn remove(&self, key: TimerKey) {
        let waker = self.wakers.borrow_mut().remove(&key);
        drop(waker);
    }

    /// The earliest deadline; `u64::MAX` without a timer.
    pub fn next_ns(&self) -> u64 {
        self.wakers.borrow().first_key_value().map_or(u64::MAX, |(key, _)| key.0)
    }

    pub fn fire(&self, now_ns: u64) {
        while self.next_ns() <= now_ns {
            let Some((_, due)) = self.wakers.borrow_mut().pop_first() else { return };
            due.wake();
        }
    }

    pub fn clear(&self) {
        drop(self.wakers.take());
    }
}
