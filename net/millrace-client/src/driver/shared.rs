//! A connection to a Unix socket that offers shared memory after its login, and then uses that
//! memory or the socket.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;

use mio::net::UnixStream;
use shared_memory::{Channel, Interest, Negotiation, Offer, Traffic, drain_wake_ups};

use crate::Transport;
use crate::network::Lane;

enum Path {
    LoggingIn,
    Offered(Offer),
    Memory(Channel),
    Socket,
}

pub(super) struct LocalStream {
    socket: UnixStream,
    path: Path,
    /// The broker has closed the socket. The memory may still hold its last responses.
    is_closed: bool,
    /// The last write did not fit into the memory.
    lacks_room: bool,
}

impl LocalStream {
    pub fn new(socket: UnixStream) -> LocalStream {
        LocalStream { socket, path: Path::LoggingIn, is_closed: false, lacks_room: false }
    }

    /// Sends the offer once, as soon as the connection has a `lane_after_login`.
    #[inline]
    pub fn offer_if_due(
        &mut self,
        lane_after_login: impl FnOnce() -> Option<Lane>,
    ) -> io::Result<()> {
        if let Path::LoggingIn = self.path
            && let Some(lane) = lane_after_login()
        {
            self.path = Path::Offered(Offer::send(self.socket.as_fd(), traffic(lane))?);
        }
        Ok(())
    }

    pub fn transport(&self) -> Option<Transport> {
        match self.path {
            Path::LoggingIn | Path::Offered(_) => None,
            Path::Memory(_) => Some(Transport::SharedMemory),
            Path::Socket => Some(Transport::UnixSocket),
        }
    }

    /// The memory and what the client waits for in it, once the broker has accepted the offer.
    #[inline]
    fn awaited(&self) -> impl Iterator<Item = (&Channel, Interest)> {
        let channel = if let Path::Memory(channel) = &self.path { Some(channel) } else { None };
        let room = channel.filter(|_| self.lacks_room).map(|it| (it, Interest::Room));
        channel.map(|it| (it, Interest::Bytes)).into_iter().chain(room)
    }

    /// `None` if the poller reports this stream's progress; otherwise whether it can make some.
    #[inline]
    pub fn is_memory_ready(&self) -> Option<bool> {
        let Path::Memory(channel) = &self.path else { return None };
        let has_new_room = self.lacks_room && channel.is_ready(Interest::Room);
        Some(has_new_room || channel.is_ready(Interest::Bytes))
    }

    /// Asks the broker to make the socket readable. Returns whether the caller may sleep.
    pub fn prepare_sleep(&self) -> bool {
        self.awaited().all(|(channel, interest)| channel.request_wake_up(interest))
    }

    pub fn end_sleep(&self) {
        self.awaited().take(1).for_each(|(channel, _)| channel.cancel_wake_ups());
    }

    /// Handles the poller's report that the socket is readable, before the stream is read.
    /// Fails with `Unsupported` if further offers are useless.
    pub fn on_readable(&mut self, is_closing: bool) -> io::Result<()> {
        match &mut self.path {
            Path::Offered(offer) => match offer.receive(self.socket.as_fd())? {
                Negotiation::Pending => {}
                Negotiation::Accepted(channel) => self.path = Path::Memory(channel),
                Negotiation::Declined => self.path = Path::Socket,
                Negotiation::Unusable(error) => {
                    let problem = format!("the shared memory is unusable: {error}");
                    return Err(io::Error::new(ErrorKind::Unsupported, problem));
                }
            },
            Path::Memory(_) => self.is_closed |= !drain_wake_ups(self.socket.as_fd()),
            Path::LoggingIn | Path::Socket => {}
        }
        self.is_closed |= is_closing;
        Ok(())
    }

    #[inline]
    pub fn read(&mut self, mut space: &mut [u8]) -> io::Result<usize> {
        match &self.path {
            Path::Offered(_) => Err(ErrorKind::WouldBlock.into()),
            Path::Memory(channel) => match channel.read(self.socket.as_fd(), &mut space)? {
                0 if !self.is_closed => Err(ErrorKind::WouldBlock.into()),
                count => Ok(count),
            },
            Path::LoggingIn | Path::Socket => self.socket.read(space),
        }
    }

    #[inline]
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &self.path {
            Path::Offered(_) => Err(ErrorKind::WouldBlock.into()),
            Path::Memory(channel) => {
                let count = channel.write(self.socket.as_fd(), &[bytes])?;
                self.lacks_room = count < bytes.len();
                Ok(count)
            }
            Path::LoggingIn | Path::Socket if bytes.is_empty() => Ok(0),
            Path::LoggingIn | Path::Socket => self.socket.write(bytes),
        }
    }
}

fn traffic(lane: Lane) -> Traffic {
    match lane {
        Lane::Produce => Traffic::Requests,
        Lane::Fetch => Traffic::Responses,
        // The second fetch hands its partitions over to the first within one fetch wait.
        Lane::SecondFetch
        | Lane::Metadata
        | Lane::Group
        | Lane::Transaction
        | Lane::Claim
        | Lane::ClaimWait
        | Lane::Raw => Traffic::Neither,
    }
}
