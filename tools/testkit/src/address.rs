//! Addresses that stay free while a node is down. Port 0 would pick from the ephemeral range, where
//! an outgoing connection may take the port before the node restarts.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result};

static HOSTS: AtomicU16 = AtomicU16::new(0);
static PORTS: AtomicU16 = AtomicU16::new(0);

/// Below the ephemeral range (`net.ipv4.ip_local_port_range`).
const PORTS_FROM: u16 = 20_000;
const PORTS_COUNT: u16 = 720;
/// `millrace dev --nodes N` also takes the next ports, and those 1,000 higher. For up to eight
/// nodes, these fall into the first and the second half of a gap.
const PORTS_APART: u16 = 16;
/// Each reservation holds a file descriptor, so a process gives up its oldest ones.
const RESERVATIONS_MAX: usize = 64;

/// A new loopback address that only this process uses, so all its ports are free.
pub fn own_host() -> Ipv4Addr {
    // 14 bits of the process id, then 10 of a counter; 127.0.0.1 and 127.0.1.1 are in use.
    let process = 1 + std::process::id() % 16_382;
    let host = u32::from(HOSTS.fetch_add(1, Ordering::Relaxed)) + 2;
    assert!(host < 1 << 10, "the tests of one process use fewer than 1,022 hosts");
    Ipv4Addr::from_bits(127 << 24 | process << 10 | host)
}

/// A port of 127.0.0.1 that was free a moment ago, and that no other running test has been given.
pub fn free_port() -> Result<u16> {
    let first = std::process::id() as u16;
    let next = || PORTS.fetch_add(1, Ordering::Relaxed).wrapping_add(first) % PORTS_COUNT;
    let mut ports = (0..PORTS_COUNT).map(|_| PORTS_FROM + next() * PORTS_APART);
    let free = ports.find(|port| reserve(*port) && TcpListener::bind(("127.0.0.1", *port)).is_ok());
    free.with_context(|| format!("none of {PORTS_COUNT} ports from {PORTS_FROM} is free"))
}

/// Locks the port's number against other processes. An abstract socket name has the scope of a
/// port, and the kernel releases it when the process exits.
fn reserve(port: u16) -> bool {
    static RESERVATIONS: Mutex<VecDeque<UnixDatagram>> = Mutex::new(VecDeque::new());
    let name = SocketAddr::from_abstract_name(format!("millrace-test-port-{port}"));
    let Ok(lock) = name.and_then(|name| UnixDatagram::bind_addr(&name)) else { return false };
    let mut reservations = RESERVATIONS.lock().unwrap_or_else(PoisonError::into_inner);
    reservations.push_front(lock);
    reservations.truncate(RESERVATIONS_MAX);
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_from_the_same_number_does_not_return_a_port_again() {
        let first = free_port().unwrap();
        // Processes with neighbouring ids search the same numbers.
        PORTS.store(0, Ordering::Relaxed);
        assert_ne!(free_port().unwrap(), first);
    }
}
