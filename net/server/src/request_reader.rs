//! The reading half of a connection: receives frames and starts their requests in order.
//!
//! Reading pauses while requests wait to start, a large frame waits for memory, too many responses
//! are unsent, the connection is muted, or it waits to move to another shard.
//!
//! Invariant: unless `Session::holds_frame` is set, every received byte that is not part of a
//! started request is in the read buffer, so the future may be dropped for a move.

use std::{
    future::{Future, poll_fn},
    io::ErrorKind,
    pin::pin,
    rc::Rc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use protocol::RequestHeader;
use runtime::{
    net::TcpStream,
    recorder::ConnectionWaits,
    task::yield_if_needed,
    time::{Instant, sleep_until, timeout},
};
use tracing::warn;

use crate::{
    byte_budget::SMALL_BYTES_MAX,
    close_reason::CloseReason,
    connection::{Connection, Session},
    connection_info::ConnectionInfo,
    connection_limits::SharingError,
    frame::LENGTH_BYTES,
    read_buffer::ReadBuffer,
    service::{Pipelining, Reply, Request, Service},
};

/// Requests that start before the writing half runs.
const REQUESTS_PER_ROUND_MAX: usize = 64;

/// Barriers up to this size are copied, so that a long poll does not pin a shared read chunk.
const COPIED_REQUEST_BYTES_MAX: usize = 4 << 10;

/// How long a move holds back requests for unsent responses. A client may read no response until
/// it has written all its requests, and would otherwise wait forever.
const MOVE_FLUSH_MAX: Duration = Duration::from_millis(100);

impl<S, C, F> Session<S, C, F>
where
    S: Service,
    C: Fn(Rc<S>, Rc<ConnectionInfo>, Request) -> F,
    F: Future<Output = Reply>,
{
    /// Sets `reading_ended` when it ends; started requests still get responses.
    pub async fn read_requests(&self, buffer: &mut ReadBuffer) {
        let mut begin_error = self.connection.gate.begin(&self.connection.transport).await.err();
        let reason = loop {
            if let Some(reason) = begin_error.take() {
                break reason;
            }
            if let Err(reason) = self.start_requests(buffer).await {
                break reason;
            }

            self.end_round().await;
            match self.receive(buffer).await {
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

    /// Starts each complete request in `buffer` as soon as it is allowed to.
    async fn start_requests(&self, buffer: &mut ReadBuffer) -> Result<(), CloseReason> {
        let Connection { shard, deadlines, gate, info, .. } = &self.connection;
        let received = deadlines.active.get();
        let mut started = 0;

        loop {
            let waits_for_move = info.destination().is_some()
                && buffer.partial_bytes() > 0
                && !self.account.has_reservation();
            if waits_for_move {
                Box::pin(self.wait_for_move()).await;
            }

            let Some(frame) = buffer.split(&gate.splitter(), &shard.pool, &self.account)? else {
                break;
            };
            deadlines.partial_frame.set(None);

            self.holds_frame.set(true);
            self.start_request(frame.freeze(), received).await?;
            self.holds_frame.set(false);

            started += 1;
            if started % REQUESTS_PER_ROUND_MAX == 0 {
                self.end_round().await;
            }
            yield_if_needed().await;
        }

        if started > 0 {
            // Requests that were read together share the waits of the earlier ones.
            info.activity.borrow_mut().waits = ConnectionWaits::default();
        }
        buffer.release_if_empty(&shard.pool, &self.account);
        Ok(())
    }

    /// Holds back the buffered requests until the connection is idle, which a client that pipelines
    /// never lets it be by itself. Returns only if the move is given up.
    async fn wait_for_move(&self) {
        let Connection { shard, deadlines, info, .. } = &self.connection;
        deadlines.partial_frame.set(None);
        let is_wanted = || info.destination().is_some() && !shard.is_stopping();
        let pending_if = |waits| if waits { Poll::Pending } else { Poll::Ready(()) };

        poll_fn(|_| pending_if(is_wanted() && !self.requests.borrow().is_empty())).await;
        let _ = timeout(MOVE_FLUSH_MAX, poll_fn(|_| pending_if(is_wanted()))).await;
        info.cancel_move();
    }

    async fn start_request(&self, frame: Bytes, received: Instant) -> Result<(), CloseReason> {
        let Connection { shard, service, start, info, gate, .. } = &self.connection;
        if info.local_user.is_some() {
            let is_accepted = self.accept_shared_memory(&frame);
            if is_accepted {
                drop(self.account.issue_permit(frame.len() + LENGTH_BYTES));
                return Ok(());
            }
        }

        let request_bytes = frame.len() + LENGTH_BYTES;
        let api_key = frame.first_chunk().map(|api_key| i16::from_be_bytes(*api_key));
        if gate.intercepts(api_key, received) {
            return Box::pin(self.log_in(frame)).await;
        }

        let pipelining = api_key.map_or(Pipelining::Barrier, |api_key| service.pipelining(api_key));
        let may_wait_long = pipelining == Pipelining::Barrier;
        let is_copied = may_wait_long && frame.len() <= COPIED_REQUEST_BYTES_MAX;
        let mut body = if is_copied { Bytes::copy_from_slice(&frame) } else { frame };
        let header = RequestHeader::parse(&mut body)?;

        self.may_start(pipelining).await;

        let overhead = shard.options.request_overhead_bytes;
        self.account.charge(overhead);
        let permit = self.account.issue_permit(request_bytes + overhead);
        let mut request = Some(Request { header, body, received, permit });

        shard.counters.requests.add(1);
        info.activity.borrow_mut().record_request(request_bytes, received);

        poll_fn(|cx| {
            // Created here, because every idle connection would have room for a future that is
            // alive across an await.
            let request = request.take().expect("polled once");
            let future = start(Rc::clone(service), Rc::clone(info), request);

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

    /// Moves the connection to shared memory if `frame` offers that. An offer that is declined is
    /// an ordinary ApiVersions request.
    fn accept_shared_memory(&self, frame: &[u8]) -> bool {
        let Connection { shard, transport, admission, .. } = &self.connection;
        if !transport.is_memory_offer(frame) {
            return false;
        }
        let result = self.share_memory(frame);
        match &result {
            Ok(()) => shard.counters.shared_memory_accepted.add(1),
            // The client has gone, so it does not stay on the socket either.
            Err(SharingError::Io(error)) if error.kind() == ErrorKind::BrokenPipe => {}
            Err(reason) if admission.note_declined_offer() => {
                shard.counters.shared_memory_declined.add(1);
                if shard.may_log() {
                    warn!(%reason, "a local client gets no shared memory, and stays on the socket");
                }
            }
            Err(_) => {}
        }
        result.is_ok()
    }

    fn share_memory(&self, offer: &[u8]) -> Result<(), SharingError> {
        let Connection { deadlines, transport, admission, gate, .. } = &self.connection;
        if !gate.is_open() {
            return Err(SharingError::BeforeLogin);
        }
        if !self.requests.borrow().is_empty() || deadlines.unsent.get() > 0 {
            return Err(SharingError::Busy);
        }
        let uid = self.connection.info.local_user.map(|it| it.uid);
        let bytes =
            admission.reserve_memory(uid, |free| TcpStream::offered_memory_bytes(offer, free))?;
        Ok(transport.share_memory(offer, bytes).inspect_err(|_| admission.release_memory())?)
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
            self.wait_for_room(pipelining).await;

            let muted_until = self.connection.info.activity.borrow().muted_until;
            let Some(until) = muted_until else {
                return;
            };
            // A frame that was admitted before the mute would keep its memory from other clients.
            if self.account.has_reservation() {
                return;
            }

            // Boxed to keep the future of every connection small.
            Box::pin(self.wait_out_mute(until)).await;
        }
    }

    fn wait_for_room(&self, pipelining: Pipelining) -> impl Future<Output = ()> {
        let mut blocked_at = None;
        poll_fn(move |_| {
            let activity = &self.connection.info.activity;
            if self.has_room_for_request(pipelining) {
                if let Some(blocked_at) = blocked_at {
                    activity.borrow_mut().waits.earlier_requests_ns += nanos_since(blocked_at);
                }
                return Poll::Ready(());
            }

            if blocked_at.is_none() {
                blocked_at = Some(Instant::recent());
                activity.borrow_mut().waits.follows_produces = self.requests.borrow().overlaps();
            }
            self.account.offer_overdraft();
            Poll::Pending
        })
    }

    /// Ends the mute at `until`. Returns earlier if it is lifted or extended.
    async fn wait_out_mute(&self, until: Instant) {
        let activity = &self.connection.info.activity;
        let mut timer = pin!(sleep_until(until));
        let began = Instant::recent();

        poll_fn(|cx| {
            if activity.borrow().muted_until == Some(until) {
                ready!(timer.as_mut().poll(cx));
                activity.borrow_mut().unmute(until);
            }
            Poll::Ready(())
        })
        .await;

        activity.borrow_mut().waits.quota_ns += nanos_since(began);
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
        if let Some(capacity) = buffer.wanted_capacity(&gate.splitter())? {
            if capacity > SMALL_BYTES_MAX {
                deadlines.partial_frame.set(None);
                let is_reserved = !self.is_held_back() && self.account.try_reserve(capacity);
                if !is_reserved {
                    buffer.unpin_chunk();
                    // Boxed to keep the future of every connection small.
                    Box::pin(self.wait_for_admission(capacity)).await?;
                }
            }
            buffer.allocate(capacity, &shard.pool, &self.account);
        }

        let present = buffer.partial_bytes();
        let missing = buffer.missing_bytes(&gate.splitter())?;
        if present > 0 {
            deadlines.record_partial_frame(present, present + missing);
        }

        transport.gather(missing).await;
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

    /// Whether a large frame would only hold memory, as during a long poll or a mute.
    fn is_held_back(&self) -> bool {
        !self.has_room_for_request(Pipelining::Overlap)
            || self.connection.info.activity.borrow().muted_until.is_some()
    }

    /// Waits until the connection may start another request, and has reserved `bytes` for it.
    async fn wait_for_admission(&self, bytes: usize) -> Result<(), CloseReason> {
        let Connection { shard, deadlines, .. } = &self.connection;
        let unless_stopping = |is_ready| match is_ready {
            _ if shard.is_stopping() => Poll::Ready(Err(CloseReason::Stopped)),
            true => Poll::Ready(Ok(())),
            false => Poll::Pending,
        };

        let mut may_start = pin!(self.may_start(Pipelining::Overlap));
        poll_fn(|cx| unless_stopping(may_start.as_mut().poll(cx).is_ready())).await?;

        let is_reserved = self.account.try_reserve(bytes);
        if is_reserved {
            return Ok(());
        }

        let wait = self.account.wait(bytes, deadlines, Instant::now().since_origin());
        poll_fn(|_| unless_stopping(wait.is_admitted())).await
    }

    /// Yields to the writing half and the running requests.
    async fn end_round(&self) {
        let mut ended = false;
        poll_fn(|_| {
            if ended {
                return Poll::Ready(());
            }

            // No waker is needed: `progress` makes the connection's task run another round.
            ended = true;
            self.progress.set(true);
            Poll::Pending
        })
        .await;
    }
}

fn nanos_since(time: Instant) -> u64 {
    (Instant::recent() - time).as_nanos() as u64
}
