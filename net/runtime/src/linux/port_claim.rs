//! Makes "check that a port is free, then listen on it" atomic among the nodes of a host.
//!
//! A node's shards share a port through `SO_REUSEPORT`, so the kernel would let a second node of
//! the same user share it too. A bind without that option fails if anyone listens, and a lock
//! keeps two nodes from both passing that check before either listens.
//!
//! The lock is an abstract Unix socket: like a port, it belongs to a network namespace and is
//! released when its process dies. It is named after the port alone, because a wildcard address
//! overlaps every other, and is therefore held only while the sockets are opened.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixDatagram};
use std::time::Duration;

use super::socket;
use crate::net::ClaimError;
use crate::time::{Instant, sleep};

/// A holder that takes longer is stopped or is not a node, and only the check remains.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(10);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(1);

pub struct PortClaim {
    _locks: Vec<UnixDatagram>,
}

pub async fn claim(addresses: &[SocketAddr]) -> Result<PortClaim, ClaimError> {
    let fixed = || addresses.iter().copied().filter(|address| address.port() != 0);
    let mut locks = Vec::new();
    // In ascending order, so that two nodes cannot wait for each other.
    for port in fixed().map(|address| address.port()).collect::<BTreeSet<u16>>() {
        locks.extend(lock(port).await);
    }
    for address in fixed() {
        check_free(address).map_err(|source| ClaimError { address, source })?;
    }
    Ok(PortClaim { _locks: locks })
}

/// `None` if the lock cannot be had, for example where a sandbox denies Unix sockets.
async fn lock(port: u16) -> Option<UnixDatagram> {
    let name = net::SocketAddr::from_abstract_name(format!("millrace/port/{port}")).ok()?;
    let started = Instant::now();
    loop {
        match UnixDatagram::bind_addr(&name) {
            Err(e) if e.kind() == io::ErrorKind::AddrInUse && started.elapsed() < LOCK_WAIT_MAX => {
                sleep(LOCK_RETRY_INTERVAL).await;
            }
            bound => return bound.ok(),
        }
    }
}

/// The socket never listens, so it does not disturb a node that binds at the same moment.
pub fn check_free(address: SocketAddr) -> io::Result<()> {
    socket::bind(address, false).map(drop)
}

pub fn listen_exclusively(address: SocketAddr, backlog: i32) -> io::Result<std::net::TcpListener> {
    socket::listen(socket::bind(address, false)?, backlog)
}
