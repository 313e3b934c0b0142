//! Passes the Kafka clients on a shard's peer port to its server (`--bootstrap-controller`).

use std::net::SocketAddr;
use std::rc::{Rc, Weak};

use bytes::BytesMut;
use metadata::FormatVersion;
use runtime::net::TcpStream;
use server::Server;

use crate::node::shard::Shard;

/// The reference is weak because the shard owns the peers that hold this.
struct ControllerListener(Weak<Shard>);

/// Does nothing on a standalone node, which has no peer port.
pub(super) fn open(shard: &Rc<Shard>, server: &mut Server) {
    let Some(connections) = shard.cluster.peers.connections() else { return };
    let name = shard.node.config.values.list("controller.listener.names").into_iter().next();
    let name = name.map_or("CONTROLLER".to_owned(), |name| name.to_ascii_uppercase());
    let accounts = super::security::accounts(shard);
    server.share_peer_port(&name, shard.node.authentication().peer_port_clients(accounts));
    connections.set_guests(Rc::new(ControllerListener(Rc::downgrade(shard))));
}

impl rpc::Guests for ControllerListener {
    /// Earlier releases wait for the greeting, which would delay each of their connections.
    fn are_served(&self) -> bool {
        self.0.upgrade().is_some_and(|shard| shard.image().format_version() >= FormatVersion::V9)
    }

    fn admit(&self, stream: TcpStream, address: SocketAddr, received: BytesMut) {
        if let Some(shard) = self.0.upgrade()
            && let Some(server) = &*shard.api.server.borrow()
        {
            server.admit_from_peer_port(stream, address, received);
        }
    }
}
