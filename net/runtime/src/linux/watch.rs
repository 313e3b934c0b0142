//! The readiness of one descriptor, set by the reactor and read by the task that waits for it.

use std::cell::{Cell, RefCell};
use std::task::{Context, Poll, Waker};

#[derive(Default)]
pub(super) struct Watch {
    /// An event has arrived since the task last cleared this.
    pub ready: Cell<bool>,
    /// The peer has closed or an error is pending, so a read never blocks again.
    pub hung_up: Cell<bool>,
    /// The kernel has stopped polling; the task must register again.
    pub ended: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

impl Watch {
    /// Records an event and wakes the task.
    pub fn notify(&self, hung_up: bool) {
        self.ready.set(true);
        if hung_up {
            self.hung_up.set(true);
        }
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    pub fn poll_ready(&self, cx: &Context<'_>) -> Poll<()> {
        if self.ready.get() || self.hung_up.get() {
            return Poll::Ready(());
        }
        match &mut *self.waker.borrow_mut() {
            Some(known) => known.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
        Poll::Pending
    }
}
