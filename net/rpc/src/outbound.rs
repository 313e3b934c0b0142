//! This shard's outbound connection to a peer shard, established on demand.
//!
//! It has one task, which connects only when there is something to send. A lost connection
//! drops everything queued: messages silently, calls with an error. During the backoff after a
//! failure, messages are rejected immediately and calls wait for the next attempt. An idle
//! connection is closed without errors or backoff.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_lite::future::or;
use runtime::sync::oneshot;
use runtime::time::{Instant, next_round, sleep_until, timeout};
use transport::Stream;

use crate::frame::{Body, Frame, FrameKind, FrameReader, OutFrame};
use crate::handshake::{Connected, dial, initiate_handshake};
use crate::hello::Identity;
use crate::outbox::Outbox;
use crate::shared::Shared;
use crate::{CallError, CallFailure, CloseReason, FrameError, Lane, Options, PeerId, SendError};

pub(crate) type Response = Result<Bytes, CallError>;

pub(crate) struct Outbound {
    pub peer: PeerId,
    lane: Lane,
    pub outbox: Outbox,
    /// Calls awaiting a response.
    calls: RefCell<BTreeMap<u64, oneshot::Sender<Response>>>,
    last_call: Cell<u64>,
    /// The peer's identity, while connected.
    pub remote: Cell<Option<Identity>>,
    /// The earliest time for the next connection attempt.
    resume_at: Cell<Option<Instant>>,
    pause: Cell<Duration>,
    /// When something was last queued.
    used: Cell<Instant>,
    /// The number of messages that were rejected or dropped here.
    pub dropped: Cell<u64>,
}

impl Outbound {
    pub fn new(peer: PeerId, lane: Lane, options: &Options) -> Outbound {
        Outbound {
            peer,
            lane,
            outbox: Outbox::new(options.queue_bytes_max),
            calls: RefCell::default(),
            last_call: Cell::new(0),
            remote: Cell::new(None),
            resume_at: Cell::new(None),
            pause: Cell::new(options.backoff_min),
            used: Cell::new(Instant::now()),
            dropped: Cell::new(0),
        }
    }

    /// Queues a message.
    pub fn send(&self, kind: u16, body: Body, bytes: usize) -> Result<(), SendError> {
        let node = self.peer.node;
        let checked = match self.resume_at.get() {
            Some(resume_at) if Instant::now() < resume_at => Err(SendError::Unreachable(node)),
            _ => self.check_room(bytes),
        };
        if checked.is_err() {
            self.dropped.set(self.dropped.get() + 1);
            return checked;
        }

        self.used.set(Instant::now());
        self.outbox.push(OutFrame::new(FrameKind::Message, kind, 0, body));
        Ok(())
    }

    /// Queues a call. The receiver yields its response or error.
    pub fn call(
        &self,
        method: u16,
        body: Vec<Bytes>,
        bytes: usize,
    ) -> Result<(u64, oneshot::Receiver<Response>), SendError> {
        self.check_room(bytes)?;

        let call = self.last_call.get() + 1;
        self.last_call.set(call);
        let (sender, receiver) = oneshot::channel();
        self.calls.borrow_mut().insert(call, sender);

        self.used.set(Instant::now());
        self.outbox.push(OutFrame::new(FrameKind::Call, method, call, body));
        Ok((call, receiver))
    }

    /// Abandons a call whose caller no longer waits for the response.
    pub fn forget(&self, call: u64) {
        self.calls.borrow_mut().remove(&call);
    }

    fn check_room(&self, bytes: usize) -> Result<(), SendError> {
        let theirs = self.remote.get().map_or(usize::MAX, |it| it.frame_bytes_max as usize);
        if bytes > theirs {
            return Err(SendError::TooLarge { bytes, bytes_max: theirs });
        }

        if !self.outbox.has_room(bytes) {
            let node = self.peer.node;
            let queued_bytes = self.outbox.bytes();
            return Err(SendError::Full { node, queued_bytes });
        }
        Ok(())
    }

    /// The connection's task; runs until it is dropped.
    pub async fn run(self: Rc<Outbound>, shared: Rc<Shared>) {
        loop {
            self.outbox.filled().await;
            if let Some(resume_at) = self.resume_at.get() {
                sleep_until(resume_at).await;
            }
            let mut connected_at = None;
            let ended = match self.connect(&shared).await {
                Ok(connected) => {
                    connected_at = Some(Instant::now());
                    self.exchange(&shared, connected).await
                }
                Err(ended) => ended,
            };
            self.remote.set(None);
            self.note(&shared, &ended);
            if matches!(ended, CloseReason::Idle) {
                continue;
            }
            self.back_off(&shared.options, connected_at);
            self.fail(&ended, connected_at.is_some());
            if let CloseReason::Rejected(rejection) = ended {
                shared.handler.rejected(self.peer, rejection);
            }
            shared.handler.unreachable(self.peer);
        }
    }

    async fn connect(&self, shared: &Shared) -> Result<Connected, CloseReason> {
        let Some(node) = shared.node(self.peer.node) else { return Err(CloseReason::Closed) };
        let known = (node.address.host.clone(), node.address.port);
        let preferred = shared.preferred.borrow().get(&self.peer.node).cloned();
        let first = preferred.as_ref().unwrap_or(&known);
        let mut connected = self.connect_to(shared, first).await;
        if connected.is_err() && *first != known {
            // The preferred address failed. The fallback may be stale and belong to another node,
            // so its errors are ignored.
            connected = self.connect_to(shared, &known).await.or(connected);
        }
        if let Err(CloseReason::Rejected(rejection)) = &connected {
            node.rejected.set(Some(*rejection));
        }
        connected
    }

    async fn connect_to(
        &self,
        shared: &Shared,
        (host, port): &(String, u16),
    ) -> Result<Connected, CloseReason> {
        let limit = shared.options.connect_timeout;
        let stream = dial(host, *port, limit).await?;
        if shared.options.low_latency {
            // A sandbox may lack an option, and the connection works without it.
            let _ = stream.set_low_latency();
        }
        let hello = initiate_handshake(
            shared,
            stream,
            host,
            self.peer.node,
            self.peer.shard,
            Some(self.lane),
        );
        timeout(shared.handshake_timeout(), hello).await.map_err(|_| CloseReason::ConnectTimeout)?
    }

    /// Writes and reads until the connection ends.
    async fn exchange(&self, shared: &Shared, connected: Connected) -> CloseReason {
        let Connected { stream, leftover, reply } = connected;
        self.remote.set(Some(reply.identity));
        self.resume_at.set(None);
        let last_heard = shared.record_handshake(&reply.identity);
        shared.handler.connected(self.peer);

        let options = &shared.options;
        let mut reader = FrameReader::new(leftover, options.frame_bytes_max);
        let wanted = |call| self.calls.borrow().contains_key(&call);
        let writing = write_frames(&self.outbox, &stream, options.heartbeat_interval, wanted);
        let reading = async {
            loop {
                let read = reader.next(&stream, options.read_timeout, &last_heard).await;
                let handled = read.and_then(|frame| Ok(self.handle_response(frame)?));
                if let Err(ended) = handled {
                    return ended;
                }
            }
        };

        or(or(writing, reading), self.unused_for(options.idle_max)).await
    }

    /// Completes once nothing has been queued for `idle_max` and nothing is in flight.
    async fn unused_for(&self, idle_max: Duration) -> CloseReason {
        loop {
            sleep_until(self.used.get() + idle_max).await;
            if self.used.get().elapsed() < idle_max {
                continue;
            }
            if self.outbox.bytes() == 0 && self.calls.borrow().is_empty() {
                return CloseReason::Idle;
            }
            self.used.set(Instant::now());
        }
    }

    fn handle_response(&self, frame: Frame) -> Result<(), FrameError> {
        let response = match frame.kind {
            FrameKind::Heartbeat => return Ok(()),
            FrameKind::Response => Ok(frame.body),
            FrameKind::Failure => Err(read_failure(frame.body)?.into()),
            kind => return Err(FrameError::Unexpected(kind as u8)),
        };
        if frame.call == 0 || frame.call > self.last_call.get() {
            return Err(FrameError::UnknownCall(frame.call));
        }

        let waiting = self.calls.borrow_mut().remove(&frame.call);
        if let Some(waiting) = waiting {
            let _ = waiting.send(response);
        }
        Ok(())
    }

    fn note(&self, shared: &Shared, ended: &CloseReason) {
        let Some(node) = shared.node(self.peer.node) else { return };
        if ended.is_misbehaviour() {
            shared.rejections.note(&node.address.to_string(), ended);
        } else {
            // The target is the name under which the line was released.
            tracing::debug!(
                target: "rpc::link", peer = %self.peer, address = %node.address,
                "connection ended: {ended}"
            );
        }
    }

    /// Schedules the next attempt. The backoff is reset if the connection was up for a while.
    fn back_off(&self, options: &Options, connected_at: Option<Instant>) {
        if connected_at.is_some_and(|at| at.elapsed() >= options.backoff_max) {
            self.pause.set(options.backoff_min);
        }
        let pause = self.pause.get();
        let half = pause / 2;
        let random = runtime::random::below(half.as_nanos() as u64 + 1);
        self.resume_at.set(Some(Instant::now() + half + Duration::from_nanos(random)));
        self.pause.set((pause * 2).min(options.backoff_max));
    }

    /// Drops the queue and fails all calls. Calls that were never written are safe to retry.
    pub fn fail(&self, ended: &CloseReason, was_connected: bool) {
        let unsent: BTreeSet<u64> = self.outbox.queued_calls();
        self.dropped.set(self.dropped.get() + self.outbox.queued_messages());
        self.outbox.clear();
        let calls = std::mem::take(&mut *self.calls.borrow_mut());
        for (call, waiting) in calls {
            let error = match ended {
                CloseReason::Rejected(rejection) => CallError::Rejected(*rejection),
                _ if was_connected && !unsent.contains(&call) => CallError::Lost(ended.to_string()),
                _ => CallError::Unreachable(ended.to_string()),
            };
            let _ = waiting.send(Err(error));
        }
    }
}

/// Writes the outbox's frames, and heartbeats while it is empty.
pub(crate) async fn write_frames(
    outbox: &Outbox,
    stream: &Stream,
    heartbeat_interval: Duration,
    wanted: impl Fn(u64) -> bool,
) -> CloseReason {
    let mut pieces = Vec::new();
    loop {
        let taken = outbox.take(&mut pieces, &wanted);
        if pieces.is_empty() {
            or(outbox.filled(), next_round(heartbeat_interval)).await;
            if !outbox.is_empty() {
                continue;
            }
            pieces.extend(OutFrame::new(FrameKind::Heartbeat, 0, 0, Vec::new()).pieces);
        }

        if let Err(error) = stream.write_all(&mut pieces).await {
            return error.into();
        }
        outbox.written(taken);
    }
}

/// Decodes the body of a failure frame.
pub(crate) fn read_failure(mut body: Bytes) -> Result<CallFailure, FrameError> {
    if body.len() < 2 {
        return Err(FrameError::ShortFailure);
    }
    let code = body.get_u16_le();
    Ok(CallFailure::new(code, String::from_utf8_lossy(&body)))
}
