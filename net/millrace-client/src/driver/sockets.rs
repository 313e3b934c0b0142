//! Performs a session's actions on sockets, and passes it what they receive.
//!
//! Readiness is edge-triggered, so a socket counts as readable until it is drained, and as
//! writable until it is full. Each poll reads from all readable sockets, which share its budget,
//! and their backlogs of output share another. An idle poll is one system call, and usually none
//! if all connections that await a response use shared memory.

use std::io::{self, ErrorKind};
use std::time::Duration;

use mio::{Events, Poll, Token};

use super::dialer::{Dialer, Resolver};
use super::stream::{Socket, Stream};
use super::waker::Waker;
use crate::{Action, Address, ConnectionId, Io, Transport};

const WAKER: Token = Token(usize::MAX);
/// A smaller share of the budget would not be worth its system call.
const SHARE_BYTES_MIN: usize = 4 << 10;
const EVENTS_MAX: usize = 256;
/// With shared memory, the poller has only closed connections to report to a client that is awake.
const POLLER_INTERVAL: Duration = Duration::from_millis(1);

enum State {
    Dialing(Dialer),
    Open(Stream),
}

struct Slot {
    id: ConnectionId,
    address: Address,
    state: State,
    /// Whether the stream may have bytes that the poller will not report again.
    is_readable: bool,
    is_closing: bool,
    /// Whether the budget has ended before the output and before the stream's room.
    has_backlog: bool,
}

/// Why a slot is served.
#[derive(Clone, Copy)]
enum Cause {
    Output,
    /// The poller has reported input, which is read afterwards.
    Reported {
        is_closing: bool,
    },
    Input {
        bytes_max: usize,
    },
    Backlog {
        bytes_max: usize,
    },
}

/// The sockets by [`ConnectionId::index`].
struct Slots {
    all: Vec<Option<Slot>>,
    offers_memory: bool,
    /// What is left of this poll's budget for writing.
    write_bytes_left: usize,
    #[cfg(feature = "tls")]
    tls: Option<crate::Tls>,
}

pub(super) struct Sockets {
    pub poll: Poll,
    pub waker: Waker,
    events: Events,
    slots: Slots,
    resolver: Resolver,
    poll_bytes_max: usize,
    /// How often each slot has been dialed since it last received something.
    attempts: Vec<usize>,
    /// When a client on shared memory next asks the poller.
    poller_due_at: Duration,
    /// The brokers have been asked for wake-ups.
    is_asleep: bool,
}

impl Sockets {
    /// Takes the TLS settings out of the options.
    pub fn new(options: &mut crate::Options) -> io::Result<Sockets> {
        let poll = Poll::new()?;
        let waker = Waker(mio::Waker::new(poll.registry(), WAKER)?.into());
        let resolver = Resolver::new(waker.clone());
        let slots = Slots::new(options);
        let events = Events::with_capacity(EVENTS_MAX);
        Ok(Sockets {
            poll,
            waker,
            events,
            slots,
            resolver,
            poll_bytes_max: options.poll_bytes_max,
            attempts: Vec::new(),
            poller_due_at: Duration::ZERO,
            is_asleep: false,
        })
    }

    #[inline]
    pub fn perform_actions(&mut self, io: &mut Io<'_>) {
        while let Some(action) = io.next_action() {
            match action {
                Action::Write(id) => self.slots.serve(io, &self.poll, id.index(), Cause::Output),
                Action::Connect(id, address) => self.connect(io, id, address),
                Action::Close(id) => self.slots.all[id.index()] = None,
            }
        }
    }

    fn connect(&mut self, io: &mut Io<'_>, id: ConnectionId, address: Address) {
        let (index, count) = (id.index(), self.attempts.len().max(id.index() + 1));
        self.slots.all.resize_with(count, || None);
        self.attempts.resize(count, 0);
        match Dialer::new(address.clone(), self.attempts[index], &mut self.resolver) {
            Ok(dialer) => {
                self.slots.all[index] = Some(Slot {
                    id,
                    address,
                    state: State::Dialing(dialer),
                    is_readable: false,
                    is_closing: false,
                    has_backlog: false,
                })
            }
            Err(error) => io.failed(id, &error),
        }
        self.attempts[index] += 1;
    }

    pub fn transports(&self) -> impl Iterator<Item = (&Address, Transport)> {
        self.slots
            .all
            .iter()
            .flatten()
            .filter_map(|slot| Some((&slot.address, slot.stream()?.transport()?)))
    }

    /// Must precede every sleep on the poller. Returns whether the caller may sleep.
    pub fn prepare_sleep(&mut self) -> bool {
        self.is_asleep = true;
        !self.slots.all.iter().flatten().any(|slot| slot.is_readable || slot.has_backlog)
            && self.slots.streams().flatten().all(Stream::prepare_sleep)
    }

    /// Like [`Self::wait`] without a timeout, but usually skips the poller on shared memory.
    #[inline]
    pub fn check(&mut self, io: &Io<'_>, now: Duration) -> io::Result<bool> {
        let uses_memory = |slot: &Slot| slot.stream().and_then(Stream::is_memory_ready).is_some();
        let slots = || self.slots.all.iter().flatten();
        if !self.is_asleep
            && slots().any(uses_memory)
            && slots().all(|slot| uses_memory(slot) || !io.awaits_response(slot.id))
        {
            if now < self.poller_due_at {
                self.resolver.yield_to_lookups();
                self.events.clear();
                return Ok(false);
            }
            self.poller_due_at = now + POLLER_INTERVAL;
        }
        self.wait(Duration::ZERO)
    }

    /// Waits for readiness, and returns whether there may be more than was collected.
    #[inline]
    pub fn wait(&mut self, timeout: Duration) -> io::Result<bool> {
        self.resolver.yield_to_lookups();
        let result = self.poll.poll(&mut self.events, Some(timeout));
        if std::mem::take(&mut self.is_asleep) {
            self.slots.streams().flatten().for_each(Stream::end_sleep);
        }
        match result {
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(true),
            result => result.map(|()| self.events.iter().count() == EVENTS_MAX),
        }
    }

    /// Serves the shared memory that is ready, and the sockets that [`Self::wait`] found ready.
    #[inline]
    pub fn serve_ready(&mut self, io: &mut Io<'_>) {
        for event in &self.events {
            let is_closing = event.is_read_closed() || event.is_error();
            let is_readable = event.is_readable() || is_closing;
            let cause = if is_readable { Cause::Reported { is_closing } } else { Cause::Output };
            match event.token() {
                WAKER => (0..self.slots.all.len())
                    .for_each(|index| self.slots.serve(io, &self.poll, index, Cause::Output)),
                Token(index) => {
                    self.slots.serve(io, &self.poll, index, cause);
                    if is_readable && !is_closing {
                        self.attempts[index] = 0;
                    }
                }
            }
        }
        let (mut readable_count, mut backlog_count) = (0, 0);
        for slot in self.slots.all.iter_mut().flatten() {
            slot.is_readable |= slot.stream().and_then(Stream::is_memory_ready) == Some(true);
            readable_count += usize::from(slot.is_readable);
            backlog_count += usize::from(slot.has_backlog);
        }
        if let Some(bytes_max) = share(self.poll_bytes_max, readable_count) {
            self.serve_each(io, |slot| slot.is_readable, Cause::Input { bytes_max });
        }
        if let Some(bytes_max) = share(self.slots.write_bytes_left, backlog_count) {
            self.serve_each(io, |slot| slot.has_backlog, Cause::Backlog { bytes_max });
        }
    }

    fn serve_each(&mut self, io: &mut Io<'_>, is_due: impl Fn(&Slot) -> bool, cause: Cause) {
        for index in 0..self.slots.all.len() {
            if self.slots.all[index].as_ref().is_some_and(&is_due) {
                self.slots.serve(io, &self.poll, index, cause);
            }
        }
    }

    #[inline]
    pub fn end_poll(&mut self) {
        self.slots.write_bytes_left = self.poll_bytes_max;
    }
}

#[inline]
fn share(bytes: usize, slot_count: usize) -> Option<usize> {
    Some(bytes.checked_div(slot_count)?.max(SHARE_BYTES_MIN))
}

impl Slot {
    #[inline]
    fn stream(&self) -> Option<&Stream> {
        if let State::Open(stream) = &self.state { Some(stream) } else { None }
    }
}

impl Slots {
    fn new(options: &mut crate::Options) -> Slots {
        Slots {
            all: Vec::new(),
            offers_memory: options.shared_memory,
            write_bytes_left: options.poll_bytes_max,
            #[cfg(feature = "tls")]
            tls: options.tls.take(),
        }
    }

    /// The stream of each slot; `None` while it is dialing.
    #[inline]
    fn streams(&self) -> impl Iterator<Item = Option<&Stream>> {
        self.all.iter().flatten().map(Slot::stream)
    }

    /// Dials, reads and writes as far as possible.
    fn serve(&mut self, io: &mut Io<'_>, poll: &Poll, index: usize, cause: Cause) {
        let Some(mut slot) = self.all[index].take() else { return };
        let result = self.open(&mut slot, poll).and_then(|()| match &mut slot.state {
            State::Dialing(_) => Ok(()),
            State::Open(stream) => {
                match cause {
                    Cause::Output | Cause::Backlog { .. } => {}
                    Cause::Reported { is_closing } => {
                        slot.is_readable = true;
                        slot.is_closing |= is_closing;
                        return stream.on_readable(is_closing);
                    }
                    Cause::Input { bytes_max } => {
                        slot.is_readable = receive(stream, io, slot.id, slot.is_closing, bytes_max)?
                    }
                }
                stream.offer_memory_if_due(io, slot.id)?;
                let bytes_max = match cause {
                    Cause::Backlog { bytes_max } => bytes_max,
                    _ if slot.has_backlog => return Ok(()),
                    _ => self.write_bytes_left.max(SHARE_BYTES_MIN),
                };
                let bytes = transmit(stream, io, slot.id, bytes_max)?;
                self.write_bytes_left = self.write_bytes_left.saturating_sub(bytes);
                slot.has_backlog = bytes == bytes_max && !io.output(slot.id).is_empty();
                Ok(())
            }
        });
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unsupported) {
            self.offers_memory = false;
        }
        match (result, slot.stream()) {
            (Ok(()), _) => self.all[index] = Some(slot),
            (Err(error), Some(stream)) if error.kind() == ErrorKind::InvalidData => {
                io.fail(slot.id, stream.explain_invalid_data(error));
            }
            (Err(error), _) => io.failed(slot.id, &error),
        }
    }

    fn open(&self, slot: &mut Slot, poll: &Poll) -> io::Result<()> {
        if let State::Dialing(dialer) = &mut slot.state
            && let Some(socket) = dialer.advance(poll.registry(), Token(slot.id.index()))?
        {
            slot.state = State::Open(match socket {
                Socket::Unix(socket) if self.offers_memory => Stream::local(socket),
                socket => self.stream(socket, &dialer.address)?,
            });
        }
        Ok(())
    }

    #[cfg(feature = "tls")]
    fn stream(&self, socket: Socket, address: &Address) -> io::Result<Stream> {
        let (Some(tls), Address::Tcp { host, .. }) = (&self.tls, address) else {
            return Ok(Stream::Plain(socket));
        };
        Ok(Stream::Encrypted(Box::new(super::encryption::Encrypted::new(tls, host, socket)?)))
    }

    #[cfg(not(feature = "tls"))]
    fn stream(&self, socket: Socket, _: &Address) -> io::Result<Stream> {
        Ok(Stream::Plain(socket))
    }
}

/// Returns whether the budget has ended before the input.
fn receive(
    stream: &mut Stream,
    io: &mut Io<'_>,
    id: ConnectionId,
    is_closing: bool,
    mut bytes_left: usize,
) -> io::Result<bool> {
    while bytes_left > 0 {
        let space = io.input(id);
        let bytes_max = space.len().min(bytes_left);
        if bytes_max == 0 {
            return Ok(false);
        }
        match stream.read(&mut space[..bytes_max]) {
            Ok((0, _)) => {
                return Err(io::Error::new(
                    ErrorKind::UnexpectedEof,
                    "the broker closed the connection",
                ));
            }
            Ok((bytes, is_drained)) => {
                io.received(id, bytes);
                bytes_left -= bytes;
                if is_drained && !is_closing {
                    return Ok(false);
                }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Returns the number of bytes written.
fn transmit(
    stream: &mut Stream,
    io: &mut Io<'_>,
    id: ConnectionId,
    bytes_max: usize,
) -> io::Result<usize> {
    let mut written = 0;
    loop {
        let output = io.output(id);
        match stream.write(&output[..output.len().min(bytes_max - written)]) {
            Ok(bytes) => {
                io.wrote(id, bytes);
                written += bytes;
                if bytes == 0 || written == bytes_max || io.output(id).is_empty() {
                    return Ok(written);
                }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(written),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
