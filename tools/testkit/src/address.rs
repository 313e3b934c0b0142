//! Addresses that stay free while a node is down. Port 0 would pick from the ephemeral range, where
//! an outgoing connection may take the port before the node restarts.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Context, Result};

static HOSTS: AtomicU16 = AtomicU16::new(0);
static PORTS: AtomicU16 = AtomicU16::new(0);

/// Below the ephemeral range (`net.ipv4.ip_local_port_range`).
const PORTS_FROM: u16 = 20_000;
const PORTS_WITHIN: u16 = 12_000;

/// A new loopback address that only this process uses, so all its ports are free.
pub fn own_host() -> Ipv4Addr {
    // 14 bits of the process id, then 10 of a counter; 127.0.0.1 and 127.0.1.1 are in use.
    let process = 1 + std::process::id() % 16_382;
    let host = u32::from(HOSTS.fetch_add(1, Ordering::Relaxed)) + 2;
    assert!(host < 1 << 10, "the tests of one process use fewer than 1,022 hosts");
    Ipv4Addr::from_bits(127 << 24 | process << 10 | host)
}

/// A port of 127.0.0.1 that was free a moment ago. Successive calls return different ports.
pub fn free_port() -> Result<u16> {
    let first = std::process::id() as u16;
    let next =
        || PORTS_FROM + PORTS.fetch_add(1, Ordering::Relaxed).wrapping_add(first) % PORTS_WITHIN;
    let ports = std::iter::repeat_with(next).take(usize::from(PORTS_WITHIN));
    let mut free = ports.filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
    free.next().with_context(|| format!("none of {PORTS_WITHIN} ports from {PORTS_FROM} is free"))
}
