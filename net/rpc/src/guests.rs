//! Kafka clients on the peer port (KIP-919).
//!
//! A Kafka client speaks first, and must not get a greeting. The initiator of a peer connection
//! therefore sends the magic of its first block at once, and the acceptor holds its greeting back
//! until the first byte shows who is calling. The bytes on the wire are the same as if both had
//! waited, so releases that do not do this interoperate. Such a node gives up its first attempt, after
//! which the acceptor waits only briefly for a while.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use runtime::net::TcpStream;
use runtime::time::{Instant, timeout};

use crate::CloseReason;
use crate::hello::HELLO_BYTES;

/// How long the greeting waits for the first byte. A Java tool loads its classes after it has
/// connected, which takes seconds on a busy host.
const FIRST_BYTE_WAIT_MAX: Duration = Duration::from_secs(5);
/// The same after a silent caller: less than an initiator waits for the handshake.
const HURRIED_WAIT_MAX: Duration = Duration::from_millis(500);
const HURRIED_FOR: Duration = Duration::from_secs(60);
/// The first byte of a Kafka frame below 16 MiB, and that of a TLS handshake.
const GUEST_FIRST_BYTES: [u8; 2] = [0, 0x16];

/// Serves the connections on the peer port that do not come from nodes.
pub trait Guests {
    /// Whether guests are served now. While they are not, every connection is greeted at once.
    fn are_served(&self) -> bool;

    /// Takes over a connection that has sent `received` so far, and has passed no check.
    fn admit(&self, stream: TcpStream, address: SocketAddr, received: BytesMut);
}

/// Tells guests from nodes, on one shard.
pub(crate) struct Doorway {
    pub guests: Rc<dyn Guests>,
    /// When a caller last waited for the greeting without having sent anything.
    last_silent_caller: Cell<Option<Instant>>,
}

impl Doorway {
    pub fn new(guests: Rc<dyn Guests>) -> Doorway {
        Doorway { guests, last_silent_caller: Cell::new(None) }
    }

    /// Waits for the first bytes of a connection, and leaves them in `received`.
    pub async fn is_guest(
        &self,
        stream: &TcpStream,
        received: &mut BytesMut,
    ) -> Result<bool, CloseReason> {
        let is_hurried = self.last_silent_caller.get().is_some_and(|it| it.elapsed() < HURRIED_FOR);
        let limit = if is_hurried { HURRIED_WAIT_MAX } else { FIRST_BYTE_WAIT_MAX };
        received.reserve(HELLO_BYTES);
        let began = Instant::now();
        let read = timeout(limit, stream.read(received)).await;
        // A probe of the port closes at once.
        if received.is_empty() && !is_hurried && began.elapsed() >= HURRIED_WAIT_MAX {
            self.last_silent_caller.set(Some(Instant::now()));
        }
        match read {
            Ok(Ok(0)) => Err(CloseReason::Closed),
            Ok(Ok(_)) => Ok(GUEST_FIRST_BYTES.contains(&received[0])),
            Ok(Err(error)) => Err(error.into()),
            Err(_) => Ok(false),
        }
    }
}
