//! Passes the Kafka clients on a shard's peer port to its server (`--bootstrap-controller`).

use std::net::SocketAddr;
use std::rc::{Rc, Weak};

use bytes::BytesMut;
use metadata::FormatVersion;
use runtime::net::TcpStream;
use server::{Authenticator, Server};

use crate::node::shard::Shard;

/// The reference is weak because the shard owns the peers that hold this.
struct ControllerListener(Weak<Shard>);

/// Does nothing on a standalone node, which has no peer port.
pub(super) fn open(shard: &Rc<Shard>, server: &mut Server) {
    let Some(connections) = shard.cluster.peers.connections() else { return };
    let name = shard.node.config.values.list("controller.listener.names").into_iter().next();
    let name = name.map_or("CONTROLLER".to_owned(), |name| name.to_ascii_uppercase());
    let accounts = super::security::accounts(shard);
    let authenticator = shard.node.authentication().peer_port_clients(accounts);
    if authenticator.as_ref().is_some_and(|it| !has_enabled_login(&**it, shard, &name)) {
        return;
    }
    server.share_peer_port(&name, authenticator);
    connections.set_guests(Rc::new(ControllerListener(Rc::downgrade(shard))));
}

/// Whether the operator has enabled the way in which clients would log in to a secured peer port.
/// Peers pass further checks, so the port's settings alone may admit a client without a certificate,
/// or SCRAM users whom no listener accepts.
fn has_enabled_login(authenticator: &dyn Authenticator, shard: &Shard, listener: &str) -> bool {
    let lists = |key: &str, wanted: &str| {
        let value = shard.node.config.values.listener_value(listener, key);
        value
            .is_some_and(|(_, all)| all.split(',').any(|it| it.trim().eq_ignore_ascii_case(wanted)))
    };
    match authenticator.mechanisms().first().map(|mechanism| mechanism.name()) {
        None => lists("ssl.client.auth", "required"),
        // Its users are listed for this very listener.
        Some("PLAIN") => true,
        Some(scram) => lists("sasl.enabled.mechanisms", scram),
    }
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
