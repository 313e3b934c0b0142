//! Inbound connections. The handshake starts on the shard that the kernel chose; the connection is
//! then transferred to the shard that the hello requests, and served there.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;

use bytes::{BufMut, Bytes, BytesMut};
use futures_lite::future::or;
use runtime::net::TcpStream;
use runtime::shards::ShardId;
use runtime::task::{Class, spawn, yield_if_needed};
use runtime::time::timeout;
use transport::{DetachedStream, Stream};

use crate::frame::{Frame, FrameKind, FrameReader, OutFrame, body_bytes};
use crate::handshake::{greet, reply};
use crate::hello::Hello;
use crate::options::FAILURES_BYTES_MAX;
use crate::outbound::write_frames;
use crate::outbox::Outbox;
use crate::shared::{Inbound, Shared};
use crate::{CallFailure, CloseReason, FrameError, PeerId, Rejection};

/// A connection with a valid hello, in transit to the shard that it requested. Pass it to
/// [`crate::Peers::adopt`] on that shard. Dropping it closes the connection.
pub struct TransferredConnection {
    stream: DetachedStream,
    leftover: BytesMut,
    hello: Hello,
    address: SocketAddr,
}

/// Transfers a connection to another shard.
pub(crate) type TransferFn = Rc<dyn Fn(ShardId, TransferredConnection)>;

/// Runs the handshake in its own task. If too many handshakes are pending, closes the oldest.
pub(crate) fn start_handshake(
    shared: &Rc<Shared>,
    stream: TcpStream,
    address: SocketAddr,
    transfer: TransferFn,
) {
    let number = shared.number();
    let task = {
        let shared = Rc::clone(shared);
        spawn(Class::Control, async move {
            greet_and_route(&shared, stream, address, transfer).await;
            let this = shared.greeting.borrow_mut().remove(&number);
            if let Some(this) = this {
                this.detach();
            }
        })
    };
    let oldest = {
        let mut greeting = shared.greeting.borrow_mut();
        greeting.insert(number, task);
        if greeting.len() > shared.options.handshakes_max { greeting.pop_first() } else { None }
    };
    drop(oldest);
}

async fn greet_and_route(
    shared: &Rc<Shared>,
    stream: TcpStream,
    address: SocketAddr,
    transfer: TransferFn,
) {
    let mut leftover = BytesMut::new();
    // A failure means that the peer has disconnected, which the greeting reports.
    let _ = stream.set_nodelay(true);
    if shared.options.low_latency {
        let _ = stream.set_low_latency();
    }
    if let Some(doorway) = shared.doorway.get().filter(|it| it.guests.are_served()) {
        match doorway.is_guest(&stream, &mut leftover).await {
            Ok(true) => return doorway.guests.admit(stream, address, leftover),
            Ok(false) => {}
            Err(ended) => return log_end(shared, address, &ended),
        }
    }
    let mut stream = Stream::plain(stream);
    let greeted = greet(shared, &mut stream, &mut leftover, address);
    let hello = match timeout(shared.options.hello_timeout, greeted).await {
        Ok(Ok(hello)) => hello,
        Ok(Err(ended)) => return log_end(shared, address, &ended),
        Err(_) => return log_end(shared, address, &CloseReason::Rejected(Rejection::HelloTimeout)),
    };
    if hello.wanted_shard == shared.options.shard {
        return adopt(shared, stream, leftover, hello, address);
    }
    match stream.detach() {
        Ok(stream) => {
            transfer(
                hello.wanted_shard,
                TransferredConnection { stream, leftover, hello, address },
            );
        }
        Err(error) => {
            tracing::warn!(%address, %error, "failed to transfer peer connection to its shard")
        }
    }
}

/// Adopts a connection whose hello another shard has read.
pub(crate) fn adopt_transferred(shared: &Rc<Shared>, transferred: TransferredConnection) {
    let TransferredConnection { stream, leftover, hello, address } = transferred;
    adopt(shared, Stream::attach(stream), leftover, hello, address);
}

fn adopt(
    shared: &Rc<Shared>,
    stream: Stream,
    leftover: BytesMut,
    hello: Hello,
    address: SocketAddr,
) {
    let known = shared.directory(hello.identity.peer.node);
    let mut verdict = hello.validate(&shared.identity(), known);
    if verdict.is_ok() && hello.wanted_shard != shared.options.shard {
        verdict = Err(Rejection::NoSuchShard);
    }
    if verdict.is_ok()
        && let Some(lane) = hello.lane
    {
        shared.replace_inbound(hello.identity.peer, lane);
    }
    if verdict.is_ok() && shared.inbound.borrow().len() >= shared.options.inbound_max {
        verdict = Err(Rejection::TooManyConnections);
    }
    let number = shared.number();
    let task = {
        let shared = Rc::clone(shared);
        spawn(Class::Control, async move {
            let ended = serve(&shared, stream, leftover, &hello, verdict).await;
            log_end(&shared, address, &ended);
            let this = shared.inbound.borrow_mut().remove(&number);
            if let Some(this) = this.and_then(|this| this.task) {
                this.detach();
            }
        })
    };
    match verdict {
        Ok(_) => {
            let connection =
                Inbound { identity: hello.identity, lane: hello.lane, task: Some(task) };
            shared.inbound.borrow_mut().insert(number, connection);
        }
        // The task ends by itself within the reply timeout.
        Err(_) => task.detach(),
    }
}

fn log_end(shared: &Shared, address: SocketAddr, ended: &CloseReason) {
    if ended.is_misbehaviour() {
        shared.rejections.note(&address.ip().to_string(), ended);
    } else {
        tracing::debug!(%address, "accepted connection ended: {ended}");
    }
}

async fn serve(
    shared: &Rc<Shared>,
    stream: Stream,
    leftover: BytesMut,
    hello: &Hello,
    verdict: Result<u16, Rejection>,
) -> CloseReason {
    match timeout(shared.options.hello_timeout, reply(shared, &stream, verdict)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return error.into(),
        Err(_) => return CloseReason::Silent,
    }
    if let Err(rejection) = verdict {
        return CloseReason::Rejected(rejection);
    }

    let last_heard = shared.record_handshake(&hello.identity);
    let options = &shared.options;
    let responses = Rc::new(Outbox::new(options.response_queue_bytes_max));
    let calls = Calls {
        shared: Rc::clone(shared),
        from: hello.identity.peer,
        response_bytes_max: options.frame_bytes_max.min(hello.identity.frame_bytes_max as usize),
        responses: Rc::clone(&responses),
        running: Rc::default(),
    };

    let mut reader = FrameReader::new(leftover, options.frame_bytes_max);
    let reading = async {
        loop {
            let read = reader.next(&stream, options.read_timeout, &last_heard).await;
            if let Err(ended) = read.and_then(|frame| calls.take(frame)) {
                return ended;
            }

            if let Some(room) = shared.handler.room() {
                room.await;
            }
            yield_if_needed().await;
        }
    };

    or(reading, write_frames(&responses, &stream, options.heartbeat_interval, |_| true)).await
}

/// Handles the frames of one inbound connection and queues the responses.
struct Calls {
    shared: Rc<Shared>,
    from: PeerId,
    responses: Rc<Outbox>,
    response_bytes_max: usize,
    running: Rc<Cell<usize>>,
}

impl Calls {
    fn take(&self, frame: Frame) -> Result<(), CloseReason> {
        match frame.kind {
            FrameKind::Heartbeat => {}
            FrameKind::Message => {
                self.shared.handler.message(self.from, frame.method, frame.body, frame.sum)?;
            }
            FrameKind::Call => self.start(frame)?,
            kind => return Err(FrameError::Unexpected(kind as u8).into()),
        }
        Ok(())
    }

    fn start(&self, frame: Frame) -> Result<(), CloseReason> {
        let options = &self.shared.options;
        let responses_bytes_max = options.response_queue_bytes_max.max(options.frame_bytes_max);
        if self.responses.bytes() > responses_bytes_max + FAILURES_BYTES_MAX {
            return Err(CloseReason::Unread);
        }
        if self.running.get() >= options.calls_running_max {
            let busy = CallFailure::new(CallFailure::BUSY, "too many concurrent calls");
            respond(&self.responses, self.response_bytes_max, frame.call, Err(busy));
            return Ok(());
        }

        self.running.set(self.running.get() + 1);
        let work = self.shared.handler.call(self.from, frame.method, frame.body);

        let responses = Rc::clone(&self.responses);
        let running = Rc::clone(&self.running);
        let call = frame.call;
        let bytes_max = self.response_bytes_max;
        let task = spawn(Class::Latency, async move {
            let result = work.await;
            running.set(running.get() - 1);
            respond(&responses, bytes_max, call, result);
        });
        task.detach();
        Ok(())
    }
}

fn respond(
    responses: &Outbox,
    bytes_max: usize,
    call: u64,
    result: Result<Vec<Bytes>, CallFailure>,
) {
    let result = result.and_then(|body| {
        let bytes = body_bytes(&body);
        if bytes > bytes_max {
            let reason = format!("response of {bytes} bytes exceeds the limit of {bytes_max}");
            return Err(CallFailure::new(CallFailure::TOO_LARGE, reason));
        }
        if !responses.has_room(bytes) {
            return Err(CallFailure::new(CallFailure::BUSY, "the response queue is full"));
        }
        Ok(body)
    });

    let frame = match result {
        Ok(body) => OutFrame::new(FrameKind::Response, 0, call, body),
        Err(failure) => OutFrame::new(FrameKind::Failure, 0, call, vec![write_failure(&failure)]),
    };
    responses.push(frame);
}

/// Encodes the body of a failure frame.
fn write_failure(failure: &CallFailure) -> Bytes {
    let reason = failure.reason.as_bytes();
    let reason = &reason[..reason.len().min(CallFailure::REASON_BYTES_MAX)];
    let mut body = BytesMut::with_capacity(2 + reason.len());
    body.put_u16_le(failure.code);
    body.put_slice(reason);
    body.freeze()
}
