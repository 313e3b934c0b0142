//! A one-shot channel from a helper thread to the task that waits for its result.
//!
//! The task sends the [`Completer`] to the thread with the work, and awaits the [`Completion`].
//! Dropping that future does not cancel the work: the thread may check whether the task still
//! waits, or do the work regardless.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

struct Slot<T> {
    value: Option<T>,
    waker: Option<Waker>,
}

/// The thread's end.
pub(super) struct Completer<T>(Arc<Mutex<Slot<T>>>);

/// The task's end, which resolves to the value.
pub(super) struct Completion<T>(Arc<Mutex<Slot<T>>>);

pub(super) fn completion_pair<T>() -> (Completer<T>, Completion<T>) {
    let slot = Arc::new(Mutex::new(Slot { value: None, waker: None }));
    (Completer(Arc::clone(&slot)), Completion(slot))
}

impl<T> Completer<T> {
    /// Whether the task still waits for the value.
    pub fn is_awaited(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Stores the value and wakes the waiting task.
    pub fn complete(self, value: T) {
        let waker = {
            let mut slot = self.0.lock().expect("no panic while locked");
            slot.value = Some(value);
            slot.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl<T> Drop for Completion<T> {
    /// A glommio waker must not outlive its executor, as it could on a thread that is still busy.
    fn drop(&mut self) {
        let waker = self.0.lock().expect("no panic while locked").waker.take();
        drop(waker);
    }
}

impl<T> Future for Completion<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let mut slot = self.0.lock().expect("no panic while locked");
        match slot.value.take() {
            Some(value) => Poll::Ready(value),
            None => {
                slot.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}
