//! Performs a session's actions on sockets, and passes it what they receive.
//!
//! Readiness is edge-triggered, so a socket is read until it is drained, and written until it is
//! full or the output is empty. An idle poll is one system call.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use mio::{Events, Poll, Token};

use super::dialer::{Dialer, Resolver};
use super::stream::{Socket, Stream};
use crate::{Action, Address, ConnectionId, Error, Io};

const RESOLVER: Token = Token(usize::MAX);
const EVENTS_MAX: usize = 256;

enum State {
    Dialing(Dialer),
    Open(Stream),
}

struct Slot {
    id: ConnectionId,
    state: State,
}

/// The sockets by [`ConnectionId::index`].
struct Slots {
    all: Vec<Option<Slot>>,
    #[cfg(feature = "tls")]
    tls: Option<crate::Tls>,
}

pub(super) struct Sockets {
    pub poll: Poll,
    events: Events,
    slots: Slots,
    resolver: Arc<Resolver>,
    /// How often each slot has been dialed since it last received something.
    attempts: Vec<usize>,
}

impl Sockets {
    /// Takes the TLS settings out of the options.
    pub fn new(options: &mut crate::Options) -> io::Result<Sockets> {
        let poll = Poll::new()?;
        let resolver = Resolver::new(poll.registry(), RESOLVER)?;
        let slots = Slots::new(options);
        let events = Events::with_capacity(EVENTS_MAX);
        Ok(Sockets { poll, events, slots, resolver, attempts: Vec::new() })
    }

    #[inline]
    pub fn perform_actions(&mut self, io: &mut Io<'_>) {
        while let Some(action) = io.next_action() {
            match action {
                Action::Write(id) => self.slots.serve(io, &self.poll, id.index(), None),
                Action::Connect(id, address) => self.connect(io, id, address),
                Action::Close(id) => self.slots.all[id.index()] = None,
            }
        }
    }

    fn connect(&mut self, io: &mut Io<'_>, id: ConnectionId, address: Address) {
        let (index, count) = (id.index(), self.attempts.len().max(id.index() + 1));
        self.slots.all.resize_with(count, || None);
        self.attempts.resize(count, 0);
        match Dialer::new(address, self.attempts[index], &self.resolver) {
            Ok(dialer) => self.slots.all[index] = Some(Slot { id, state: State::Dialing(dialer) }),
            Err(error) => io.failed(id, &error),
        }
        self.attempts[index] += 1;
    }

    /// Waits for readiness, and returns whether there may be more than was collected.
    #[inline]
    pub fn wait(&mut self, timeout: Duration) -> io::Result<bool> {
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(true),
            result => result.map(|()| self.events.iter().count() == EVENTS_MAX),
        }
    }

    /// Serves the sockets that [`Self::wait`] found ready.
    #[inline]
    pub fn serve_ready(&mut self, io: &mut Io<'_>) {
        for event in &self.events {
            let is_closing = event.is_read_closed() || event.is_error();
            let read = (event.is_readable() || is_closing).then_some(is_closing);
            match event.token() {
                RESOLVER => (0..self.slots.all.len())
                    .for_each(|index| self.slots.serve(io, &self.poll, index, None)),
                Token(index) => {
                    self.slots.serve(io, &self.poll, index, read);
                    if read == Some(false) {
                        self.attempts[index] = 0;
                    }
                }
            }
        }
    }
}

impl Slots {
    #[cfg(feature = "tls")]
    fn new(options: &mut crate::Options) -> Slots {
        Slots { all: Vec::new(), tls: options.tls.take() }
    }

    #[cfg(not(feature = "tls"))]
    fn new(_: &mut crate::Options) -> Slots {
        Slots { all: Vec::new() }
    }

    /// Dials, reads and writes as far as possible. `read` says whether the peer is closing.
    fn serve(&mut self, io: &mut Io<'_>, poll: &Poll, index: usize, read: Option<bool>) {
        let Some(mut slot) = self.all[index].take() else { return };
        let result = self.open(&mut slot, poll).and_then(|()| match &mut slot.state {
            State::Dialing(_) => Ok(()),
            State::Open(stream) => {
                read.map_or(Ok(()), |is_closing| receive(stream, io, slot.id, is_closing))?;
                transmit(stream, io, slot.id)
            }
        });
        match result {
            Ok(()) => self.all[index] = Some(slot),
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                io.fail(slot.id, Error::authentication(error));
            }
            Err(error) => io.failed(slot.id, &error),
        }
    }

    fn open(&self, slot: &mut Slot, poll: &Poll) -> io::Result<()> {
        if let State::Dialing(dialer) = &mut slot.state
            && let Some(socket) = dialer.advance(poll.registry(), Token(slot.id.index()))?
        {
            slot.state = State::Open(self.stream(socket, &dialer.address)?);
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

fn receive(
    stream: &mut Stream,
    io: &mut Io<'_>,
    id: ConnectionId,
    is_closing: bool,
) -> io::Result<()> {
    loop {
        let space = io.input(id);
        if space.is_empty() {
            return Ok(());
        }
        match stream.read(space) {
            Ok((0, _)) => {
                return Err(io::Error::new(
                    ErrorKind::UnexpectedEof,
                    "the broker closed the connection",
                ));
            }
            Ok((bytes, is_drained)) => {
                io.received(id, bytes);
                if is_drained && !is_closing {
                    return Ok(());
                }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

fn transmit(stream: &mut Stream, io: &mut Io<'_>, id: ConnectionId) -> io::Result<()> {
    loop {
        match stream.write(io.output(id)) {
            Ok(bytes) => {
                io.wrote(id, bytes);
                if bytes == 0 || io.output(id).is_empty() {
                    return Ok(());
                }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
