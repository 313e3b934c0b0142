//! One connection: a single task that reads requests, runs them and writes responses.
//!
//! The reading half, the writing half and the running requests are polled in rounds, so a request
//! that completes immediately costs one wake-up. The halves signal each other through `progress`,
//! not a waker. Each round reads the socket at most once, starts all complete requests, and sends
//! all ready responses in one write.
//!
//! Reading pauses while requests wait to start, the byte budget is used up, too many responses are
//! unsent, or the connection is muted. A large request after a barrier is read only in part. The
//! task ends when the writing half has ended and all started requests have completed.

use std::{
    cell::{Cell, RefCell},
    future::{Future, poll_fn},
    pin::pin,
    rc::Rc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use protocol::RequestHeader;
use runtime::{
    task::yield_if_needed,
    time::{Instant, sleep_until},
};
use tracing::{debug, warn};
use transport::Stream;

use crate::{
    byte_budget::{Account, SMALL_BYTES_MAX, Want},
    close_reason::CloseReason,
    connection_info::ConnectionInfo,
    connection_limits::Admission,
    deadlines::ConnectionDeadlines,
    frame::LENGTH_BYTES,
    linger::linger,
    login_gate::LoginGate,
    read_buffer::ReadBuffer,
    request_queue::{RequestQueue, RequestSlots},
    request_waker::RequestWaker,
    responses::ResponseQueue,
    service::{Pipelining, Reply, Request, Service},
    shard_state::ShardState,
    write_batch::write_batch,
};

/// Rounds before the task yields to the shard's other tasks, and requests per round.
const ROUNDS_MAX: usize = 16;
const REQUESTS_PER_ROUND_MAX: usize = 64;

/// Barriers up to this size are copied, so that a long poll does not pin a shared read chunk.
const COPIED_REQUEST_BYTES_MAX: usize = 4 << 10;

/// The parts of a connection. `start` passes a request to the service `S` and returns a future `F`.
pub struct Connection<S, C, F> {
    pub shard: Rc<ShardState>,
    pub service: Rc<S>,
    pub start: Rc<C>,
    pub info: Rc<ConnectionInfo>,
    pub deadlines: Rc<ConnectionDeadlines>,
    pub transport: Stream,
    pub gate: LoginGate,
    pub admission: Admission,
    pub slots: Rc<RequestSlots<F>>,
}

impl<S, C, F> Connection<S, C, F>
where
    S: Service,
    C: Fn(Rc<S>, Rc<ConnectionInfo>, Request) -> F,
    F: Future<Output = Reply>,
{
    /// Serves the connection until it is closed and all its requests have completed.
    pub async fn serve(self) {
        let slots = Rc::clone(&self.slots);
        let in_flight_max = self.shard.options.in_flight_max;
        let session = Session {
            account: Account::new(&self.shard.budget, self.info.id),
            connection: self,
            requests: RefCell::new(RequestQueue::new(slots, in_flight_max)),
            request_waker: RefCell::default(),
            responses: RefCell::default(),
            muted_until: Cell::new(None),
            reading_ended: RefCell::default(),
            progress: Cell::new(false),
        };
        let reason = session.run().await;
        session.end(&reason);
        session.finish_requests().await;
        if reason.follows_responses() {
            let Connection { shard, deadlines, transport, .. } = &session.connection;
            linger(shard, deadlines, transport).await;
        }
        session.leave();
    }
}

/// A connection that is being served.
struct Session<S, C, F> {
    connection: Connection<S, C, F>,
    account: Rc<Account>,
    requests: RefCell<RequestQueue<F>>,
    /// Set once a request has started.
    request_waker: RefCell<Option<RequestWaker>>,
    responses: RefCell<ResponseQueue>,
    muted_until: Cell<Option<Instant>>,
    /// Why reading ended.
    reading_ended: RefCell<Option<CloseReason>>,
    /// Something changed that the other half may wait for.
    progress: Cell<bool>,
}

impl<S, C, F> Session<S, C, F>
where
    S: Service,
    C: Fn(Rc<S>, Rc<ConnectionInfo>, Request) -> F,
    F: Future<Output = Reply>,
{
    async fn run(&self) -> CloseReason {
        let mut reading = pin!(self.read_requests());
        let mut writing = pin!(self.write_responses());
        let mut reading_done = false;
        poll_fn(|cx| {
            self.connection.deadlines.set_waker(cx);
            self.poll_requests(cx);
            for _ in 0..ROUNDS_MAX {
                if let Some(reason) = self.connection.deadlines.take_close_reason() {
                    return Poll::Ready(reason);
                }
                self.progress.set(false);
                if !reading_done {
                    reading_done = reading.as_mut().poll(cx).is_ready();
                }
                self.queue_responses();
                if let Poll::Ready(reason) = writing.as_mut().poll(cx) {
                    return Poll::Ready(reason);
                }
                if !self.progress.get() {
                    return Poll::Pending;
                }
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }

    /// The reading half. Sets `reading_ended` when it ends; started requests still get responses.
    async fn read_requests(&self) {
        let mut buffer = ReadBuffer::default();
        let mut begun = self.connection.gate.begin(&self.connection.transport).await.err();
        let reason = loop {
            if let Some(reason) = begun.take() {
                break reason;
            }
            if let Err(reason) = self.start_requests(&mut buffer).await {
                break reason;
            }
            self.end_round().await;
            match self.receive(&mut buffer).await {
                Ok(0) => break CloseReason::Client,
                Ok(_) => {}
                Err(reason) => break reason,
            }
        };
        buffer.clear(&self.connection.shard.pool, &self.account);
        self.end_reading();
        *self.reading_ended.borrow_mut() = Some(reason);
        self.progress.set(true);
    }

    /// Releases all memory except that of running requests, and tells long polls to finish.
    fn end_reading(&self) {
        let Connection { deadlines, info, .. } = &self.connection;
        self.account.stop_reading();
        deadlines.partial_frame.set(None);
        info.set_gone();
    }

    /// Starts each complete request in `buffer` as soon as it is allowed to.
    async fn start_requests(&self, buffer: &mut ReadBuffer) -> Result<(), CloseReason> {
        let Connection { shard, deadlines, gate, .. } = &self.connection;
        let received = deadlines.active.get();
        let mut started = 0;
        while let Some(frame) = buffer.split(&gate.splitter())? {
            deadlines.partial_frame.set(None);
            self.account.end_overdraft();
            self.start_request(frame.freeze(), received).await?;
            started += 1;
            if started % REQUESTS_PER_ROUND_MAX == 0 {
                self.end_round().await;
            }
            yield_if_needed().await;
        }
        buffer.release_if_empty(&shard.pool, &self.account);
        Ok(())
    }

    async fn start_request(&self, frame: Bytes, received: Instant) -> Result<(), CloseReason> {
        let Connection { shard, service, start, info, gate, .. } = &self.connection;
        let request_bytes = frame.len() + LENGTH_BYTES;
        let api_key = frame.first_chunk().map(|api_key| i16::from_be_bytes(*api_key));
        if gate.intercepts(api_key, received) {
            return Box::pin(self.log_in(frame)).await;
        }
        let pipelining = api_key.map_or(Pipelining::Barrier, |api_key| service.pipelining(api_key));
        let may_wait_long = pipelining == Pipelining::Barrier;
        let mut body = match may_wait_long && frame.len() <= COPIED_REQUEST_BYTES_MAX {
            true => Bytes::copy_from_slice(&frame),
            false => frame,
        };
        let header = RequestHeader::parse(&mut body)?;
        self.may_start(pipelining).await;
        let overhead = shard.options.request_overhead_bytes;
        self.account.charge(overhead);
        let permit = self.account.issue_permit(request_bytes + overhead);
        let request = Request { header, body, received, permit };
        let mut future = Some(start(Rc::clone(service), Rc::clone(info), request));
        shard.counters.requests.add(1);
        poll_fn(|cx| {
            let future = future.take().expect("polled once");
            self.renew_request_waker(cx);
            let waker = self.request_waker.borrow();
            let waker = waker.as_ref().expect("just renewed").waker();
            let cx = &mut Context::from_waker(waker);
            self.requests.borrow_mut().start(future, pipelining, cx);
            Poll::Ready(())
        })
        .await;
        self.queue_responses();
        Ok(())
    }

    /// Passes a frame to the login gate, as a barrier.
    async fn log_in(&self, frame: Bytes) -> Result<(), CloseReason> {
        self.may_start(Pipelining::Barrier).await;
        let _permit = self.account.issue_permit(frame.len() + LENGTH_BYTES);
        let (response, verdict) = self.connection.gate.handle(frame).await;
        if let Some(response) = response {
            self.requests.borrow_mut().push_completed(Reply::frame(response));
            self.queue_responses();
        }
        verdict
    }

    /// Waits until a request of this kind may be started.
    async fn may_start(&self, pipelining: Pipelining) {
        loop {
            poll_fn(|_| match self.has_room_for_request(pipelining) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            })
            .await;
            match self.muted_until.take() {
                Some(until) => sleep_until(until).await,
                None => return,
            }
        }
    }

    fn has_room_for_request(&self, pipelining: Pipelining) -> bool {
        let Connection { shard, deadlines, .. } = &self.connection;
        let unsent = deadlines.unsent.get();
        self.requests.borrow().may_start(pipelining)
            && (self.requests.borrow().running() == 0 || !shard.budget.is_used_up())
            && unsent < shard.options.unsent_bytes_max
            && !(unsent > 0 && shard.is_over_unsent_limit())
            && self.responses.borrow().end().is_none()
    }

    /// Reads once, when data and memory are available. Returns 0 at the end of the stream.
    async fn receive(&self, buffer: &mut ReadBuffer) -> Result<usize, CloseReason> {
        let Connection { shard, deadlines, transport, gate, .. } = &self.connection;
        match buffer.want(&gate.splitter())? {
            None => self.set_partial_frame(buffer),
            Some(want @ Want::Fresh) => self.may_take(want).await,
            Some(want @ Want::Growth(growth)) => {
                if growth > SMALL_BYTES_MAX {
                    self.is_not_barred().await;
                }
                self.may_take(want).await;
                buffer.grow(growth, &shard.pool, &self.account);
                self.set_partial_frame(buffer);
            }
        }
        let count = poll_fn(|cx| {
            if shard.is_stopping() {
                return Poll::Ready(Err(CloseReason::Stopped));
            }
            let read = |into: &mut BytesMut| transport.poll_read(into, cx);
            let count = ready!(buffer.poll_fill(&shard.pool, &self.account, read))?;
            Poll::Ready(Ok(count))
        })
        .await?;
        deadlines.active.set(Instant::now());
        shard.counters.bytes_in.add(count);
        Ok(count)
    }

    /// Waits until no barrier runs; a large request read earlier would hold memory during a long
    /// poll.
    async fn is_not_barred(&self) {
        poll_fn(|_| {
            if !self.requests.borrow().is_barred() {
                return Poll::Ready(());
            }
            // Another connection may complete its frame meanwhile.
            self.account.end_overdraft();
            self.connection.deadlines.partial_frame.set(None);
            Poll::Pending
        })
        .await;
    }

    /// Waits for memory. If it has to wait, the deadline of the partial frame is reset.
    async fn may_take(&self, want: Want) {
        let Connection { shard, deadlines, .. } = &self.connection;
        poll_fn(|cx| {
            let admitted = self.account.poll_admit(want, cx);
            if admitted.is_pending() {
                deadlines.partial_frame.set(None);
            }
            if shard.is_stopping() { Poll::Ready(()) } else { admitted }
        })
        .await;
    }

    fn set_partial_frame(&self, buffer: &ReadBuffer) {
        let partial_frame = &self.connection.deadlines.partial_frame;
        let since = partial_frame.get().map_or_else(Instant::now, |(since, _)| since);
        partial_frame.set(Some((since, buffer.partial_bytes())));
    }

    /// Yields to the writing half and the running requests.
    async fn end_round(&self) {
        let mut ended = false;
        poll_fn(|_| match std::mem::replace(&mut ended, true) {
            true => Poll::Ready(()),
            false => {
                self.progress.set(true);
                Poll::Pending
            }
        })
        .await;
    }

    /// Returns true if the requests must be polled to register a new waker.
    fn renew_request_waker(&self, cx: &Context<'_>) -> bool {
        let mut waker = self.request_waker.borrow_mut();
        let is_new = !waker.as_ref().is_some_and(|waker| waker.is_of(cx));
        if is_new {
            *waker = Some(RequestWaker::new(cx));
        }
        is_new
    }

    /// Polls the running requests if one was woken. Always clears the flag: while it is set, the
    /// task counts as scheduled and further wake-ups are ignored.
    fn poll_requests(&self, cx: &Context<'_>) {
        let was_woken = self.request_waker.borrow().as_ref().is_some_and(RequestWaker::take_woken);
        if self.requests.borrow().running() == 0 {
            return;
        }
        let is_new = self.renew_request_waker(cx);
        if was_woken || is_new {
            let waker = self.request_waker.borrow();
            let waker = waker.as_ref().expect("just renewed").waker();
            self.requests.borrow_mut().poll(&mut Context::from_waker(waker));
        }
    }

    /// Moves the responses that are next in order to the writing half.
    fn queue_responses(&self) {
        let Connection { shard, deadlines, .. } = &self.connection;
        let mut requests = self.requests.borrow_mut();
        while let Some(reply) = requests.pop() {
            self.progress.set(true);
            self.mute(reply.mute);
            let bytes = self.responses.borrow_mut().push(reply.outcome);
            if bytes > 0 && deadlines.unsent.get() == 0 {
                deadlines.record_write(Instant::now());
            }
            deadlines.unsent.set(deadlines.unsent.get() + bytes);
            shard.counters.unsent_bytes.add(bytes);
        }
        self.count_requests(requests.running());
    }

    fn mute(&self, duration: Duration) {
        if !duration.is_zero() {
            let until = Instant::now() + duration;
            let later = self.muted_until.get().map_or(until, |other| other.max(until));
            self.muted_until.set(Some(later));
            self.connection.shard.counters.mutes.add(1);
        }
    }

    fn count_requests(&self, running: usize) {
        let Connection { shard, deadlines, .. } = &self.connection;
        shard.counters.calls_in_flight.add(running);
        shard.counters.calls_in_flight.subtract(deadlines.requests.replace(running));
    }

    fn count_sent(&self, bytes: usize) {
        let Connection { shard, deadlines, .. } = &self.connection;
        deadlines.unsent.set(deadlines.unsent.get() - bytes);
        shard.counters.unsent_bytes.subtract(bytes);
        shard.response_room.notify_freed();
    }

    /// The writing half. Ends the connection.
    async fn write_responses(&self) -> CloseReason {
        let Connection { shard, deadlines, transport, .. } = &self.connection;
        let mut batch = Vec::new();
        loop {
            if let Err(reason) = poll_fn(|_| self.poll_responses()).await {
                return reason;
            }
            let bytes = self.responses.borrow_mut().take_batch(&mut batch);
            let early = shard.options.detaches_early;
            match write_batch(transport, deadlines, &self.responses, &mut batch, early).await {
                Ok(Some(blocked)) => self.connection.info.record_blocked_write(blocked),
                Ok(None) => {}
                Err(error) => return error.into(),
            }
            self.count_sent(bytes);
            shard.counters.bytes_out.add(bytes);
            if deadlines.unsent.get() > 0 {
                deadlines.record_write(Instant::now());
                // The client may read as fast as this writes.
                yield_if_needed().await;
            }
            self.progress.set(true);
        }
    }

    /// Ready when there is something to write, or with the reason to close.
    fn poll_responses(&self) -> Poll<Result<(), CloseReason>> {
        let responses = self.responses.borrow();
        if !responses.is_empty() {
            return Poll::Ready(Ok(()));
        }
        if let Some(reason) = responses.end() {
            return Poll::Ready(Err(CloseReason::Service(reason.clone())));
        }
        if self.requests.borrow().is_empty()
            && let Some(reason) = self.reading_ended.borrow_mut().take()
        {
            return Poll::Ready(Err(reason));
        }
        Poll::Pending
    }

    fn end(&self, reason: &CloseReason) {
        let Connection { shard, info, transport, .. } = &self.connection;
        self.end_reading();
        match reason.follows_responses() {
            true => transport.end_writing(),
            false => transport.shut_down(),
        }
        shard.counters.count_closed(reason);
        match reason {
            _ if reason.is_client_mistake() && shard.may_log() => {
                warn!(peer = %info.peer, listener = %info.listener, "closed: {reason}");
            }
            _ => debug!(peer = %info.peer, listener = %info.listener, "closed: {reason}"),
        }
    }

    /// Runs started requests to completion: a disconnect never interrupts their effects.
    async fn finish_requests(&self) {
        let Connection { shard, deadlines, .. } = &self.connection;
        drop(self.responses.take());
        self.count_sent(deadlines.unsent.get());
        poll_fn(|cx| {
            deadlines.set_waker(cx);
            self.poll_requests(cx);
            let running = self.requests.borrow().running();
            self.count_requests(running);
            match running == 0 || shard.is_abandoned() {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
        self.count_requests(0);
    }

    fn leave(self) {
        let Session {
            connection: Connection { shard, service, info, admission, .. }, account, ..
        } = self;
        drop((account, admission));
        service.closed(&info);
        shard.leave(info.id);
    }
}
