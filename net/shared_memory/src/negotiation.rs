//! Turns an idle connection on a Unix socket into a stream through shared memory.
//!
//! The offer is a valid ApiVersions request with a fixed client id. A node that accepts responds
//! with only the correlation id, and passes the memory's file along. Any other broker, and a node
//! that declines, responds as usual, and the connection continues on the socket. The client id
//! names the layout of the memory. A node of release 0.3 knows only that of [`Traffic::Both`], so
//! that offer follows any other that is declined.

use std::io::{self, ErrorKind, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::io::Errno;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, send, sendmsg};

use crate::channel::Channel;
use crate::layout::Traffic;
use crate::region::Region;

/// The length, API key 18, version 0, a correlation id and the client id without its last letter.
const OFFER: &[u8] = b"\0\0\0\x22\0\x12\0\0shm1\0\x18millrace-shared-memory-";
const ACCEPTANCE: &[u8] = b"\0\0\0\x04shm1";
const LENGTH_BYTES: usize = 4;
/// Far more than any list of API versions.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
const SEND: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);

/// The last letter of the client id.
fn letter(traffic: Traffic) -> u8 {
    match traffic {
        Traffic::Both => b'1',
        Traffic::Neither => b'2',
        Traffic::Requests => b'3',
        Traffic::Responses => b'4',
    }
}

/// The traffic that a request, without its length, announces if it is an offer.
#[inline]
pub fn offered(frame: &[u8]) -> Option<Traffic> {
    let rest = frame.strip_prefix(&OFFER[LENGTH_BYTES..])?;
    let all = [Traffic::Both, Traffic::Neither, Traffic::Requests, Traffic::Responses];
    all.into_iter().find(|traffic| rest == [letter(*traffic)])
}

/// Responds to an offer with new memory of a [size for its traffic](Traffic::region_bytes). After
/// an error, the node can still decline.
pub fn accept(socket: BorrowedFd<'_>, traffic: Traffic, bytes: usize) -> io::Result<Channel> {
    let (region, file) = Region::create(traffic, bytes)?;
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
    traffic: Traffic,
    response: Vec<u8>,
    file: Option<OwnedFd>,
}

impl Offer {
    /// Sends the offer while no response is due. Send nothing else while it is pending.
    pub fn send(socket: BorrowedFd<'_>, traffic: Traffic) -> io::Result<Offer> {
        send(socket, &[OFFER, &[letter(traffic)]].concat(), SEND)?;
        Ok(Offer { traffic, response: Vec::new(), file: None })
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
                0 => match self.conclude()? {
                    Negotiation::Declined if self.traffic != Traffic::Both => {
                        *self = Offer::send(socket, Traffic::Both)?;
                    }
                    outcome => return Ok(outcome),
                },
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
            return match file.and_then(|file| Region::open(&file, self.traffic)) {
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

    const RELEASED_OFFER: &[u8] = b"\0\0\0\x22\0\x12\0\0shm1\0\x18millrace-shared-memory-1";

    /// The offer, the client's socket and the node's.
    fn send_offer(traffic: Traffic) -> (Offer, UnixStream, UnixStream) {
        let (client, mut node) = UnixStream::pair().unwrap();
        let offer = Offer::send(client.as_fd(), traffic).unwrap();
        let mut frame = [0; RELEASED_OFFER.len()];
        node.read_exact(&mut frame).unwrap();
        assert_eq!(offered(&frame[LENGTH_BYTES..]), Some(traffic));
        (offer, client, node)
    }

    fn assert_accepted(mut offer: Offer, client: &UnixStream, node: &UnixStream, traffic: Traffic) {
        let channel = accept(node.as_fd(), traffic, traffic.region_bytes(5 << 20)).unwrap();
        channel.write(node.as_fd(), &[b"hello"]).unwrap();
        let Ok(Negotiation::Accepted(accepted)) = offer.receive(client.as_fd()) else { panic!() };
        let mut bytes = Vec::new();
        accepted.read(client.as_fd(), &mut bytes).unwrap();
        assert_eq!(bytes, b"hello");
    }

    #[test]
    fn an_accepted_offer_connects_both_sides() {
        for traffic in [Traffic::Both, Traffic::Neither, Traffic::Requests, Traffic::Responses] {
            let (offer, client, node) = send_offer(traffic);
            assert_accepted(offer, &client, &node, traffic);
        }
    }

    #[test]
    fn the_offer_of_release_0_3_follows_one_that_is_declined() {
        let (mut offer, client, mut node) = send_offer(Traffic::Requests);
        node.write_all(b"\0\0\0\x0ashm1\0\0\0\0\0\0").unwrap();
        assert!(matches!(offer.receive(client.as_fd()), Ok(Negotiation::Pending)));
        let mut frame = [0; RELEASED_OFFER.len()];
        node.read_exact(&mut frame).unwrap();
        assert_eq!(frame, RELEASED_OFFER);
        assert_accepted(offer, &client, &node, Traffic::Both);
    }

    #[test]
    fn an_ordinary_response_declines_however_it_is_divided() {
        let (mut offer, mut client, mut node) = send_offer(Traffic::Both);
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
        let (mut offer, client, mut node) = send_offer(Traffic::Both);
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
            let (mut offer, client, mut node) = send_offer(Traffic::Both);
            node.write_all(response).unwrap();
            drop(node);
            assert_eq!(offer.receive(client.as_fd()).err().unwrap().kind(), kind, "{response:?}");
        }
    }
}
