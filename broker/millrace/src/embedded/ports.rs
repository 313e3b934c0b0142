//! Loopback ports that belong to a cluster from before its start until it is dropped.
//!
//! A socket that is bound but does not listen keeps the kernel from choosing its port for any other
//! socket, incoming or outgoing. `SO_REUSEADDR` still lets the node listen there, and while the
//! node is stopped, connections are refused.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;

use rustix::net::{self, AddressFamily, SocketFlags, SocketType, sockopt};

/// The ports of one node.
pub(super) struct NodePorts {
    pub clients: ReservedPort,
    /// Unused in a cluster of one.
    pub peers: ReservedPort,
}

impl NodePorts {
    pub fn reserve() -> io::Result<NodePorts> {
        Ok(NodePorts { clients: ReservedPort::new()?, peers: ReservedPort::new()? })
    }
}

pub(super) struct ReservedPort {
    pub address: SocketAddr,
    _socket: OwnedFd,
}

impl ReservedPort {
    fn new() -> io::Result<ReservedPort> {
        let socket =
            net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        sockopt::set_socket_reuseaddr(&socket, true)?;
        net::bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
        let address = SocketAddr::try_from(net::getsockname(&socket)?)?;
        Ok(ReservedPort { address, _socket: socket })
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_reserved_port_refuses_connections_and_is_given_to_no_other_socket() {
        let reserved = Vec::from_iter((0..100).map(|_| ReservedPort::new().unwrap()));
        let refused = TcpStream::connect(reserved[0].address).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        // Without the reservations, about 35 of these would collide.
        for _ in 0..5_000 {
            let chosen = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
            assert!(reserved.iter().all(|port| port.address != chosen), "{chosen}");
        }
        runtime::net::check_free(reserved[0].address).expect("a node may use it");
    }
}
