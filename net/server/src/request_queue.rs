//! The requests of one connection that are running, or whose responses wait for earlier ones.
//!
//! A small queue in request order. The connection's task polls each request's future in place, so a
//! request needs no task, allocation or wake-up of its own. One waker serves all running requests
//! (`request_waker`), so all are polled when one is woken; they usually wait for the same commit.
//! The connections of a shard share the slots (pinned boxes), so an idle connection holds none.

use runtime::Mutant;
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
pub struct RequestSlots<F>(RefCell<Vec<Slot<F>>>);

impl<F> RequestSlots<F> {
    pub fn new() -> Rc<RequestSlots<F>> {
        Rc::new(RequestSlots(RefCell::default()))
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
pub struct RequestQueue<F> {
    requests: VecDeque<PendingRequest<F>>,
    slots: Rc<RequestSlots<F>>,
    running: usize,
    in_flight_max: usize,
    /// The kind of the running requests; meaningless while none runs.
    pipelining: Pipelining,
}

#[derive(Debug)]
enum PendingRequest<F> {
    Running(Slot<F>),
    Completed(Reply),
}

impl<F: Future<Output = Reply>> RequestQueue<F> {
    /// A queue of at most `in_flight_max` requests.
    pub fn new(slots: Rc<RequestSlots<F>>, in_flight_max: usize) -> RequestQueue<F> {
        RequestQueue {
            requests: VecDeque::new(),
            slots,
            running: 0,
            in_flight_max,
            pipelining: Pipelining::Barrier,
        }
    }

    /// The number of requests that have not completed.
    pub fn running(&self) -> usize {
        self.running
    }

    /// True if no request is running and no response is waiting.
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Whether requests are running, and are of the kind that overlaps.
    pub fn overlaps(&self) -> bool {
        self.running > 0 && self.pipelining == Pipelining::Overlap
    }

    /// Whether a request of this kind may start alongside those in progress.
    pub fn may_start(&self, pipelining: Pipelining) -> bool {
        let overlaps = (self.pipelining, pipelining) == (Pipelining::Overlap, Pipelining::Overlap);
        self.requests.is_empty() || (overlaps && self.requests.len() < self.in_flight_max)
    }

    /// Polls a new request for the first time and queues it.
    pub fn start(&mut self, request: F, pipelining: Pipelining, cx: &mut Context<'_>) {
        assert!(self.may_start(pipelining), "{} requests in progress", self.requests.len());
        self.pipelining = pipelining;

        let mut slot = self.slots.take();
        slot.set(Some(request));
        let mut request = PendingRequest::Running(slot);
        self.running += 1;

        Self::poll_request(&mut request, &self.slots, &mut self.running, cx);
        self.requests.push_back(request);
    }

    /// Queues a response that the server made itself.
    pub fn push_completed(&mut self, reply: Reply) {
        self.requests.push_back(PendingRequest::Completed(reply));
    }

    /// Polls the running requests.
    pub fn poll(&mut self, cx: &mut Context<'_>) {
        let RequestQueue { requests, slots, running, .. } = self;
        if *running > 0 {
            requests.iter_mut().for_each(|request| Self::poll_request(request, slots, running, cx));
        }
    }

    /// The next response in request order, if it is ready.
    pub fn pop(&mut self) -> Option<Reply> {
        if Mutant::AnswersOutOfOrder.is_on() {
            let ready =
                |request: &PendingRequest<F>| matches!(request, PendingRequest::Completed(_));
            let first_ready = self.requests.iter().position(ready);
            if let Some(at) = first_ready {
                self.requests.swap(0, at);
            }
        }

        match self.requests.pop_front()? {
            PendingRequest::Completed(reply) => Some(reply),
            running => {
                self.requests.push_front(running);
                None
            }
        }
    }

    fn poll_request(
        request: &mut PendingRequest<F>,
        slots: &RequestSlots<F>,
        running: &mut usize,
        cx: &mut Context<'_>,
    ) {
        let PendingRequest::Running(slot) = request else {
            return;
        };
        let future = slot.as_mut().as_pin_mut().expect("a running request has its future");
        let Poll::Ready(reply) = future.poll(cx) else {
            return;
        };

        let previous = std::mem::replace(request, PendingRequest::Completed(reply));
        if let PendingRequest::Running(slot) = previous {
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

    const IN_FLIGHT_MAX: usize = 8;

    /// Responds with `name` once `done` is set.
    fn request(name: &'static str, done: &Rc<Cell<bool>>) -> Pin<Box<dyn Future<Output = Reply>>> {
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
        let mut queue = RequestQueue::new(RequestSlots::new(), IN_FLIGHT_MAX);
        let done: [Rc<Cell<bool>>; 3] = Default::default();
        for (name, done) in ["a", "b", "c"].into_iter().zip(&done) {
            queue.start(request(name, done), Pipelining::Overlap, cx);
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
        let mut queue = RequestQueue::new(RequestSlots::new(), IN_FLIGHT_MAX);
        let done = Rc::<Cell<bool>>::default();
        queue.start(request("fetch", &done), Pipelining::Barrier, cx);
        assert!(!queue.may_start(Pipelining::Barrier));
        assert!(!queue.may_start(Pipelining::Overlap));
        done.set(true);
        queue.poll(cx);
        queue.pop();
        done.set(false);
        for _ in 0..IN_FLIGHT_MAX {
            assert!(queue.may_start(Pipelining::Overlap));
            queue.start(request("produce", &done), Pipelining::Overlap, cx);
            assert!(!queue.may_start(Pipelining::Barrier));
        }
        assert!(!queue.may_start(Pipelining::Overlap));
    }

    #[test]
    fn slots_are_reused() {
        let cx = &mut Context::from_waker(Waker::noop());
        let slots = RequestSlots::new();
        let mut queue = RequestQueue::new(Rc::clone(&slots), IN_FLIGHT_MAX);
        let done = Rc::new(Cell::new(true));
        for _ in 0..3 {
            queue.start(request("a", &done), Pipelining::Barrier, cx);
            queue.pop();
        }
        assert_eq!(slots.0.borrow().len(), 1);
    }
}
