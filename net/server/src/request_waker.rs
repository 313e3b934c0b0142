//! Records whether a connection's task was woken by its requests, and not only by its socket.
//!
//! All requests of a connection share one waker, which sets a flag and forwards the wake-up. So new
//! input does not poll waiting requests, and a commit that completes many of them polls each once.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Wake, Waker},
};

/// The waker of a connection's requests.
#[derive(Debug)]
pub struct RequestWaker {
    flag: Arc<Flag>,
    waker: Waker,
}

#[derive(Debug)]
struct Flag {
    woken: AtomicBool,
    task: Waker,
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.woken.swap(true, Ordering::AcqRel) {
            self.task.wake_by_ref();
        }
    }
}

impl RequestWaker {
    /// Forwards wake-ups to the task of `cx`. The flag starts clear, because a set flag means that
    /// the task is already scheduled.
    pub fn new(cx: &Context<'_>) -> RequestWaker {
        let flag = Arc::new(Flag { woken: AtomicBool::new(false), task: cx.waker().clone() });
        RequestWaker { waker: Waker::from(Arc::clone(&flag)), flag }
    }

    /// Whether wake-ups reach the task of `cx`.
    pub fn is_of(&self, cx: &Context<'_>) -> bool {
        self.flag.task.will_wake(cx.waker())
    }

    /// Whether a request was woken since the last call.
    pub fn take_woken(&self) -> bool {
        self.flag.woken.swap(false, Ordering::AcqRel)
    }

    /// The waker to poll requests with.
    pub fn waker(&self) -> &Waker {
        &self.waker
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn wakeups_of_many_requests_run_the_task_once_and_none_is_lost() {
        let task = Arc::<Woken>::default();
        let waker = Waker::from(Arc::clone(&task));
        let requests = RequestWaker::new(&Context::from_waker(&waker));
        assert!(requests.is_of(&Context::from_waker(&waker)));
        assert!(!requests.take_woken());
        requests.waker().wake_by_ref();
        requests.waker().wake_by_ref();
        assert_eq!(task.0.load(Ordering::Relaxed), 1);
        assert!(requests.take_woken());
        requests.waker().wake_by_ref();
        assert_eq!(task.0.load(Ordering::Relaxed), 2);
    }
}
