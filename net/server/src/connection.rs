//! One connection: a single task that reads requests, runs them and writes responses.
//!
//! The reading half, the writing half and the running requests are polled in rounds, so a request
//! that completes immediately costs one wake-up. The halves signal each other through `progress`,
//! not a waker. Each round reads the socket at most once, starts all complete requests, and sends
//! all ready responses in one write.
//!
//! The task ends when the writing half has ended and all started requests have completed, or when
//! the connection moves to another shard. It moves only while no request runs and no response is
//! unsent, so the order of requests and responses needs no agreement between the shards.

use std::{
    cell::{Cell, RefCell},
    future::{Future, poll_fn},
    pin::pin,
    rc::Rc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::BytesMut;
use runtime::{
    Mutant,
    shards::ShardId,
    task::{deferred, yield_if_needed},
    time::Instant,
};
use tracing::{debug, warn};
use transport::Stream;

use crate::{
    account::Account,
    close_reason::CloseReason,
    connection_info::ConnectionInfo,
    connection_limits::Admission,
    deadlines::ConnectionDeadlines,
    linger::linger,
    login_gate::LoginGate,
    moving_connection::MovingConnection,
    read_buffer::ReadBuffer,
    request_queue::{RequestQueue, RequestSlots},
    request_waker::RequestWaker,
    responses::ResponseQueue,
    service::{Reply, Request, Service},
    shard_state::ShardState,
    write_batch::write_batch,
};

/// Rounds before the task yields to the shard's other tasks.
const ROUNDS_MAX: usize = 16;
/// With this many unsent bytes, a connection writes after those with short work.
const BULK_BYTES_MIN: usize = 256 << 10;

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
    /// Serves the connection until it has moved, or is closed and all its requests have completed.
    /// A connection from another shard brings the bytes that it has `received`.
    pub async fn serve(self, received: BytesMut) {
        let slots = Rc::clone(&self.slots);
        let in_flight_max = self.shard.options.in_flight_max;
        let session = Session {
            account: Account::new(&self.shard.budget, self.info.id, self.info.peer.ip()),
            connection: self,
            requests: RefCell::new(RequestQueue::new(slots, in_flight_max)),
            request_waker: RefCell::default(),
            responses: RefCell::default(),
            holds_frame: Cell::new(false),
            reading_ended: RefCell::default(),
            progress: Cell::new(false),
        };

        let mut buffer = ReadBuffer::holding(received, &session.account);
        let end = session.run(&mut buffer).await;
        let reason = match end {
            End::Move(to) => return session.move_to(to, buffer),
            End::Close(reason) => reason,
        };

        drop(buffer);
        session.end(&reason);
        session.finish_requests().await;

        if reason.follows_responses() {
            let Connection { shard, deadlines, transport, .. } = &session.connection;
            linger(shard, deadlines, transport).await;
        }
        session.leave();
    }
}

/// Why a shard stops serving a connection.
enum End {
    Close(CloseReason),
    Move(ShardId),
}

/// A connection that is being served.
pub struct Session<S, C, F> {
    pub connection: Connection<S, C, F>,
    pub account: Rc<Account>,
    pub requests: RefCell<RequestQueue<F>>,
    /// Set once a request has started.
    pub request_waker: RefCell<Option<RequestWaker>>,
    pub responses: RefCell<ResponseQueue>,
    /// A frame has left the read buffer, and its request has not started.
    pub holds_frame: Cell<bool>,
    /// Why reading ended.
    pub reading_ended: RefCell<Option<CloseReason>>,
    /// Something changed that the other half may wait for.
    pub progress: Cell<bool>,
}

impl<S, C, F> Session<S, C, F>
where
    S: Service,
    C: Fn(Rc<S>, Rc<ConnectionInfo>, Request) -> F,
    F: Future<Output = Reply>,
{
    async fn run(&self, buffer: &mut ReadBuffer) -> End {
        let mut reading = pin!(self.read_requests(buffer));
        let mut writing = pin!(self.write_responses());
        let mut reading_done = false;

        poll_fn(|cx| {
            self.connection.deadlines.set_waker(cx);
            self.poll_requests(cx);

            for _ in 0..ROUNDS_MAX {
                if let Some(reason) = self.connection.deadlines.take_close_reason() {
                    return Poll::Ready(End::Close(reason));
                }

                self.progress.set(false);
                if !reading_done {
                    reading_done = reading.as_mut().poll(cx).is_ready();
                }
                self.queue_responses();
                self.connection.gate.charge(|| self.held_bytes());

                let written = writing.as_mut().poll(cx);
                if let Poll::Ready(reason) = written {
                    return Poll::Ready(End::Close(reason));
                }

                if !reading_done && let Some(to) = self.ready_to_move() {
                    return Poll::Ready(End::Move(to));
                }
                if !self.progress.get() {
                    return Poll::Pending;
                }
            }

            // Work is left, but the shard's other tasks run first.
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }

    /// The memory that the client has caused this connection to hold.
    fn held_bytes(&self) -> usize {
        let Connection { deadlines, transport, .. } = &self.connection;
        self.account.held() + deadlines.unsent.get() + transport.tls_bytes()
    }

    /// The shard to move to, once the connection is idle. Gives up a move that is not possible then.
    fn ready_to_move(&self) -> Option<ShardId> {
        let Connection { shard, service, info, deadlines, gate, .. } = &self.connection;
        let to = info.destination()?;

        let is_busy = self.holds_frame.get()
            || !self.requests.borrow().is_empty()
            || deadlines.unsent.get() > 0;
        if is_busy {
            return None;
        }

        if gate.is_open() && !shard.is_stopping() && service.may_move() {
            return Some(to);
        }

        info.cancel_move();
        self.progress.set(true);
        None
    }

    /// Passes the connection to the service, which sends it to shard `to`.
    fn move_to(self, to: ShardId, mut buffer: ReadBuffer) {
        let is_idle = self.requests.borrow().is_empty();
        let running = self.requests.borrow().running();
        let unsent = self.connection.deadlines.unsent.get();
        assert!(is_idle, "a connection moves with queued requests, of which {running} are running");
        assert!(unsent == 0, "a connection moves with {unsent} unsent bytes");
        assert!(!self.holds_frame.get(), "a connection moves with a frame outside its read buffer");

        let Session { connection, account, .. } = self;
        let Connection { shard, service, info, deadlines, transport, gate, admission, .. } =
            connection;

        let mut received = buffer.take_copy(&shard.pool, &account);
        if Mutant::MoveDropsReceivedBytes.is_on() {
            received.clear();
        }

        account.stop_reading();
        shard.leave(info.id);

        match transport.detach() {
            Ok(transport) => {
                debug!(peer = %info.peer, listener = %info.listener, %to, "moved to another shard");
                shard.counters.moved.add(1);
                let moving = MovingConnection {
                    transport,
                    admission,
                    info: info.to_sendable(),
                    received,
                    active: deadlines.active.get(),
                    session_expiry: gate.session_expiry(),
                };
                service.transfer(to, moving);
            }
            Err(error) => {
                warn!(peer = %info.peer, %error, "closed a connection that failed to move");
                shard.counters.count_closed(&error.into());
                service.closed(&info);
            }
        }
    }

    /// Releases all memory except that of running requests, and tells long polls to finish.
    pub fn end_reading(&self) {
        let Connection { deadlines, info, .. } = &self.connection;
        self.account.stop_reading();
        deadlines.partial_frame.set(None);
        info.set_gone();
    }

    /// Returns true if the requests must be polled to register a new waker.
    pub fn renew_request_waker(&self, cx: &Context<'_>) -> bool {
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
    pub fn queue_responses(&self) {
        let Connection { shard, deadlines, .. } = &self.connection;
        let mut requests = self.requests.borrow_mut();
        while let Some(reply) = requests.pop() {
            self.progress.set(true);
            self.mute(reply.mute);

            let bytes = self.responses.borrow_mut().push(reply.outcome);
            if bytes > 0 && deadlines.unsent.get() == 0 {
                deadlines.record_write(Instant::recent());
            }
            deadlines.unsent.set(deadlines.unsent.get() + bytes);
            shard.counters.unsent_bytes.add(bytes);
        }

        self.count_requests(requests.running());
    }

    fn mute(&self, duration: Duration) {
        if !duration.is_zero() {
            self.connection.info.activity.borrow_mut().mute(duration, Instant::now());
            self.connection.shard.counters.mutes.add(1);
        }
    }

    fn count_requests(&self, running: usize) {
        let Connection { shard, deadlines, .. } = &self.connection;
        shard.counters.calls_in_flight.add(running);
        let previous = deadlines.requests.replace(running);
        shard.counters.calls_in_flight.subtract(previous);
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

            let queued = &self.responses;
            let early = shard.options.detaches_early;
            let bytes = queued.borrow_mut().take_batch(&mut batch);
            let write = pin!(write_batch(transport, deadlines, queued, &mut batch, early));

            let is_bulk = deadlines.unsent.get() >= BULK_BYTES_MIN;
            let written = if is_bulk { deferred(write).await } else { write.await };
            match written {
                Ok(Some(blocked)) => self.connection.info.record_blocked_write(blocked),
                Ok(None) => {}
                Err(error) => return error.into(),
            }

            self.count_sent(bytes);
            shard.counters.bytes_out.add(bytes);
            self.connection.info.activity.borrow_mut().record_sent(bytes, deadlines.active.get());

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

        // Started requests get their responses even if reading has ended.
        if !self.requests.borrow().is_empty() {
            return Poll::Pending;
        }

        let reading_ended = self.reading_ended.borrow_mut().take();
        match reading_ended {
            Some(reason) => Poll::Ready(Err(reason)),
            None => Poll::Pending,
        }
    }

    fn end(&self, reason: &CloseReason) {
        let Connection { shard, info, transport, .. } = &self.connection;
        self.end_reading();
        if reason.follows_responses() {
            transport.end_writing();
        } else {
            transport.shut_down();
        }

        shard.counters.count_closed(reason);
        let warns = reason.is_client_mistake() && shard.may_log();
        if warns {
            warn!(peer = %info.peer, listener = %info.listener, "closed: {reason}");
        } else {
            debug!(peer = %info.peer, listener = %info.listener, "closed: {reason}");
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
            if running == 0 || shard.is_abandoned() { Poll::Ready(()) } else { Poll::Pending }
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
