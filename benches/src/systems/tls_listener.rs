//! A TLS listener beside each node's plaintext one, with the same keys for both systems.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;

use anyhow::Result;
use tls::rustls::ClientConfig;
use tls::{Authority, Setting, Settings};

use super::Cluster;

/// Above the ports of the largest cluster.
const PORT_OFFSET: u16 = 100;
const VALID: Range<i64> = 0..4_000_000_000;

/// The TLS listener of the node with this plaintext address.
pub fn tls_address(node: SocketAddr) -> SocketAddr {
    SocketAddr::new(node.ip(), node.port() + PORT_OFFSET)
}

/// Changes the configuration of a cluster that has not started, and returns that of its clients.
pub fn add_tls_listeners(cluster: &Cluster) -> Result<Arc<ClientConfig>> {
    let authority = Authority::new("ca", VALID);
    for member in cluster.members() {
        let issued = authority.issue("node", &[&member.address.ip().to_string()], VALID);
        let store = member.dir.join("node.pem");
        std::fs::write(&store, issued.key + &issued.certificate)?;
        // This also matches `advertised.listeners`.
        let listeners = format!("listeners=SSL://{},PLAINTEXT:", tls_address(member.address));
        let properties = std::fs::read_to_string(member.config_file())?;
        member.configure(&format!(
            "{}\nlistener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL\n\
             ssl.keystore.type=PEM\nssl.keystore.location={}\n",
            properties.replace("listeners=PLAINTEXT:", &listeners),
            store.display()
        ))?;
    }
    let trust = |key: &str| {
        let setting = Setting { key: key.to_owned(), value: authority.certificate().to_owned() };
        (key == "ssl.truststore.certificates").then_some(setting)
    };
    Ok(Settings::collect(trust).load()?.client()?)
}
