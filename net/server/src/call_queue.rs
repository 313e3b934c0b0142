//! The requests of one connection that are running, or whose responses wait for earlier ones.
//!
//! A small queue in request order. The connection's task polls each request's future in place, so a
//! request needs no task, allocation or wake-up of its own. One waker serves all running requests
//! (`request_waker`), so all are polled when one is woken; they usually wait for the same commit.
//! The connections of a shard share the slots (pinned boxes), so an idle connection holds none.

use std::{
    cell::RefCell,
    collections::VecDeque,
    future::Future,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll},
};

use crate::service::{Pipelining, Reply};

/// Free slots that a shard keeps.
const FREE_SLOTS_MAX: usize = 256;

type Slot<F> = Pin<Box<Option<F>>>;

/// The free slots of one shard.
#[derive(Debug)]
pub struct CallSlots<F>(RefCell<Vec<Slot<F>>>);

impl<F> CallSlots<F> {
    pub fn new() -> Rc<CallSlots<F>> {
        Rc::new(CallSlots(RefCell::default()))
    }

    fn take(&self) -> Slot<F> {
        self.0.borrow_mut().pop().unwrap_or_else(|| Box::pin(None))
    }

    fn put(&self, mut slot: Slot<F>) {
        slot.set(None);
        let mut free = self.0.borrow_mut();
        if free.len() < FREE_SLOTS_MAX {
            free.push(slot);
        }
    }
}

/// The in-flight requests of one connection, in arrival order.
#[derive(Debug)]
pub struct CallQueue<F> {
    calls: VecDeque<Call<F>>,
    slots: Rc<CallSlots<F>>,
    running: usize,
    calls_max: usize,
    /// The kind of the running requests; meaningless while none runs.
    pipelining: Pipelining,
}

#[derive(Debug)]
enum Call<F> {
    Running(Slot<F>),
    Answered(Reply),
}

impl<F: Future<Output = Reply>> CallQueue<F> {
    /// A queue of at most `calls_max` requests.
    pub fn new(slots: Rc<CallSlots<F>>, calls_max: usize) -> CallQueue<F> {
        CallQueue {
            calls: VecDeque::new(),
            slots,
            running: 0,
            calls_max,
            pipelining: Pipelining::Barrier,
        }
    }

    /// The number of requests that have not completed.
    pub fn running(&self) -> usize {
        self.running
    }

    /// True if no request is running and no response is waiting.
    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Whether a request of this kind may start alongside those in progress.
    pub fn may_start(&self, pipelining: Pipelining) -> bool {
        let beside = (self.pipelining, pipelining) == (Pipelining::Overlap, Pipelining::Overlap);
        self.calls.is_empty() || (beside && self.calls.len() < self.calls_max)
    }

    /// Whether a barrier is in progress, so that no request may start until it completes.
    pub fn is_barred(&self) -> bool {
        !self.calls.is_empty() && self.pipelining == Pipelining::Barrier
    }

    /// Polls a new request for the first time and queues it.
    pub fn start(&mut self, call: F, pipelining: Pipelining, cx: &mut Context<'_>) {
        assert!(self.may_start(pipelining), "{} requests in progress", self.calls.len());
        self.pipelining = pipelining;
        let mut slot = self.slots.take();
        slot.set(Some(call));
        let mut call = Call::Running(slot);
        self.running += 1;
        Self::poll_call(&mut call, &self.slots, &mut self.running, cx);
        self.calls.push_back(call);
    }

    /// Polls the running requests.
    pub fn poll(&mut self, cx: &mut Context<'_>) {
        let CallQueue { calls, slots, running, .. } = self;
        if *running > 0 {
            calls.iter_mut().for_each(|call| Self::poll_call(call, slots, running, cx));
        }
    }

    /// The next response in request order, if it is ready.
    pub fn pop(&mut self) -> Option<Reply> {
        if runtime::mutant::is("answers-out-of-order") {
            let ready = |call: &Call<F>| matches!(call, Call::Answered(_));
            self.calls.iter().position(ready).into_iter().for_each(|at| self.calls.swap(0, at));
        }
        match self.calls.pop_front()? {
            Call::Answered(reply) => Some(reply),
            running => {
                self.calls.push_front(running);
                None
            }
        }
    }

    fn poll_call(
        call: &mut Call<F>,
        slots: &CallSlots<F>,
        running: &mut usize,
        cx: &mut Context<'_>,
    ) {
        let Call::Running(slot) = call else {
            return;
        };
        let future = slot.as_mut().as_pin_mut().expect("a running request has its future");
        let Poll::Ready(reply) = future.poll(cx) else {
            return;
        };
        if let Call::Running(slot) = std::mem::replace(call, Call::Answered(reply)) {
            slots.put(slot);
        }
        *running -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::poll_fn, task::Waker};

    use bytes::Bytes;

    use super::*;
    use crate::service::Outcome;

    const CALLS_MAX: usize = 8;

    /// Responds with `name` once `done` is set.
    fn call(name: &'static str, done: &Rc<Cell<bool>>) -> Pin<Box<dyn Future<Output = Reply>>> {
        let done = Rc::clone(done);
        Box::pin(poll_fn(move |_| match done.get() {
            true => Poll::Ready(Reply::frame(Bytes::from_static(name.as_bytes()))),
            false => Poll::Pending,
        }))
    }

    fn name(reply: Option<Reply>) -> Option<String> {
        match reply?.outcome {
            Outcome::Frame(frame) => Some(String::from_utf8_lossy(&frame).into_owned()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn responses_are_in_request_order_whichever_request_completes_first() {
        let cx = &mut Context::from_waker(Waker::noop());
        let mut queue = CallQueue::new(CallSlots::new(), CALLS_MAX);
        let done: [Rc<Cell<bool>>; 3] = Default::default();
        for (name, done) in ["a", "b", "c"].into_iter().zip(&done) {
            queue.start(call(name, done), Pipelining::Overlap, cx);
        }
        done[1].set(true);
        queue.poll(cx);
        assert_eq!(name(queue.pop()), None, "b waits for a");
        done[0].set(true);
        queue.poll(cx);
        assert_eq!(name(queue.pop()).as_deref(), Some("a"));
        assert_eq!(name(queue.pop()).as_deref(), Some("b"));
        assert_eq!(name(queue.pop()), None);
        assert_eq!(queue.running(), 1);
    }

    #[test]
    fn a_barrier_runs_alone_and_overlapping_requests_run_up_to_the_maximum() {
        let cx = &mut Context::from_waker(Waker::noop());
        let mut queue = CallQueue::new(CallSlots::new(), CALLS_MAX);
        let done = Rc::<Cell<bool>>::default();
        queue.start(call("fetch", &done), Pipelining::Barrier, cx);
        assert!(!queue.may_start(Pipelining::Barrier));
        assert!(!queue.may_start(Pipelining::Overlap));
        done.set(true);
        queue.poll(cx);
        queue.pop();
        done.set(false);
        for _ in 0..CALLS_MAX {
            assert!(queue.may_start(Pipelining::Overlap));
            queue.start(call("produce", &done), Pipelining::Overlap, cx);
            assert!(!queue.may_start(Pipelining::Barrier));
        }
        assert!(!queue.may_start(Pipelining::Overlap));
    }

    #[test]
    fn slots_are_reused() {
        let cx = &mut Context::from_waker(Waker::noop());
        let slots = CallSlots::new();
        let mut queue = CallQueue::new(Rc::clone(&slots), CALLS_MAX);
        let done = Rc::new(Cell::new(true));
        for _ in 0..3 {
            queue.start(call("a", &done), Pipelining::Barrier, cx);
            queue.pop();
        }
        assert_eq!(slots.0.borrow().len(), 1);
    }
}
