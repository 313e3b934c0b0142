//! Turns a new connection on a Unix socket into a stream through shared memory.
//!
//! The offer is a valid ApiVersions request with a fixed client id. A node that accepts responds
//! with only the correlation id, and passes the memory's file along. Any other broker, and a node
//! that declines, responds as usual, and the connection continues on the socket. A new layout of
//! the memory needs a new client id.

use std::io::{self, ErrorKind, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::io::Errno;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, send, sendmsg};

use crate::channel::Channel;
use crate::region::Region;

/// The length, API key 18, version 0, a correlation id and the client id.
const OFFER: &[u8] = b"\0\0\0\x22\0\x12\0\0shm1\0\x18millrace-shared-memory-1";
const ACCEPTANCE: &[u8] = b"\0\0\0\x04shm1";
const LENGTH_BYTES: usize = 4;
/// Far more than any list of API versions.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
const SEND: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);

/// Whether a request, without its length, is the offer.
#[inline]
pub fn is_offer(frame: &[u8]) -> bool {
    frame == &OFFER[LENGTH_BYTES..]
}

/// Responds to the offer with new memory. After an error, the node can still decline.
pub fn accept(socket: BorrowedFd<'_>) -> io::Result<Channel> {
    let (region, file) = Region::create()?;
    let (files, mut space) =
        ([file.as_fd()], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
    let mut control = SendAncillaryBuffer::new(&mut space);
    assert!(control.push(SendAncillaryMessage::ScmRights(&files)), "the space is for one file");
    // The kernel never divides so few bytes.
    sendmsg(socket, &[IoSlice::new(ACCEPTANCE)], &mut control, SEND)?;
    Ok(Channel::new(region))
}

/// The state of an offer.
pub enum Negotiation {
    /// Look again when the socket is readable.
    Pending,
    Accepted(Channel),
    Declined,
    /// The node uses memory that the client cannot reach. Connect again without an offer.
    Unusable(io::Error),
}

/// An offer that a client has sent.
pub struct Offer {
    response: Vec<u8>,
    file: Option<OwnedFd>,
}

impl Offer {
    /// Sends the offer on a new connection. Send nothing else while it is pending.
    pub fn send(socket: BorrowedFd<'_>) -> io::Result<Offer> {
        send(socket, OFFER, SEND)?;
        Ok(Offer { response: Vec::new(), file: None })
    }

    /// Reads what has arrived of the response, and nothing after it.
    pub fn receive(&mut self, socket: BorrowedFd<'_>) -> io::Result<Negotiation> {
        loop {
            let length =
                self.response.first_chunk().map_or(0, |it| u32::from_be_bytes(*it) as usize);
            if length > RESPONSE_BYTES_MAX {
                return Err(invalid(format!("it announces a response of {length} bytes")));
            }
            match LENGTH_BYTES + length - self.response.len() {
                0 => return self.conclude(),
                missing if !self.receive_part(socket, missing)? => return Ok(Negotiation::Pending),
                _ => {}
            }
        }
    }

    /// Returns false if nothing has arrived.
    fn receive_part(&mut self, socket: BorrowedFd<'_>, bytes_max: usize) -> io::Result<bool> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let (mut control, mut part) = (RecvAncillaryBuffer::new(&mut space), vec![0; bytes_max]);
        let flags = RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC;
        let count = match recvmsg(socket, &mut [IoSliceMut::new(&mut part)], &mut control, flags) {
            Err(Errno::AGAIN) => return Ok(false),
            received => received?.bytes,
        };
        if count == 0 {
            return Err(io::Error::new(
                ErrorKind::UnexpectedEof,
                "the broker closed the connection",
            ));
        }
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(mut files) = message {
                self.file = files.next();
            }
        }
        self.response.extend_from_slice(&part[..count]);
        Ok(true)
    }

    fn conclude(&mut self) -> io::Result<Negotiation> {
        if self.response == ACCEPTANCE {
            let lost = "its file did not arrive, because of a proxy or the limit of open files";
            let file = self.file.take().ok_or_else(|| io::Error::other(lost));
            return match file.and_then(|file| Region::open(&file)) {
                Ok(region) => Ok(Negotiation::Accepted(Channel::new(region))),
                Err(error) => Ok(Negotiation::Unusable(error)),
            };
        }
        match self.response[LENGTH_BYTES..].starts_with(&ACCEPTANCE[LENGTH_BYTES..]) {
            true => Ok(Negotiation::Declined),
            false => Err(invalid("its first response has the wrong correlation id".to_owned())),
        }
    }
}

fn invalid(problem: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, problem)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;

    use super::*;

    /// The offer, the client's socket and the node's.
    fn offered() -> (Offer, UnixStream, UnixStream) {
        let (client, mut node) = UnixStream::pair().unwrap();
        let (offer, mut length) = (Offer::send(client.as_fd()).unwrap(), [0; LENGTH_BYTES]);
        node.read_exact(&mut length).unwrap();
        let mut frame = [0; 99];
        let count = node.read(&mut frame).unwrap();
        assert!(count == u32::from_be_bytes(length) as usize && is_offer(&frame[..count]));
        (offer, client, node)
    }

    #[test]
    fn an_accepted_offer_connects_both_sides() {
        let (mut offer, client, node) = offered();
        let channel = accept(node.as_fd()).unwrap();
        channel.write(node.as_fd(), &[b"hello"]).unwrap();
        let Ok(Negotiation::Accepted(accepted)) = offer.receive(client.as_fd()) else { panic!() };
        let mut bytes = Vec::new();
        accepted.read(client.as_fd(), &mut bytes).unwrap();
        assert_eq!(bytes, b"hello");
    }

    #[test]
    fn an_ordinary_response_declines_however_it_is_divided() {
        let (mut offer, mut client, mut node) = offered();
        for byte in b"\0\0\0\x0ashm1\0\0\0\0\0" {
            node.write_all(&[*byte]).unwrap();
            assert!(matches!(offer.receive(client.as_fd()), Ok(Negotiation::Pending)));
        }
        node.write_all(b"\0x").unwrap();
        assert!(matches!(offer.receive(client.as_fd()), Ok(Negotiation::Declined)));
        let mut next = [0];
        client.read_exact(&mut next).unwrap();
        assert_eq!(&next, b"x");
    }

    #[test]
    fn an_acceptance_without_its_file_is_unusable() {
        let (mut offer, client, mut node) = offered();
        node.write_all(ACCEPTANCE).unwrap();
        assert!(matches!(offer.receive(client.as_fd()), Ok(Negotiation::Unusable(_))));
    }

    #[test]
    fn any_other_response_is_an_error() {
        for (response, kind) in [
            (&b"HTTP/1.1 400"[..], ErrorKind::InvalidData),
            (b"\0\0\0\0", ErrorKind::InvalidData),
            (b"\0\0\0\x06\0\0\0\x01\0\0", ErrorKind::InvalidData),
            (b"\0\0\0\x04sh", ErrorKind::UnexpectedEof),
        ] {
            let (mut offer, client, mut node) = offered();
            node.write_all(response).unwrap();
            drop(node);
            assert_eq!(offer.receive(client.as_fd()).err().unwrap().kind(), kind, "{response:?}");
        }
    }
}
