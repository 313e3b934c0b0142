//! The socket addresses that a node listens on: for clients, for peers and for metrics.
//!
//! Hosts resolve as in Kafka, which follows Java: an empty host, `0.0.0.0` and `[::]` all mean
//! every interface in both address families, and a name means one address, IPv4 before IPv6.
//! They are resolved once, so that all shards bind the same address.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use config::{Endpoint, NodeConfig, SocketListener};
use runtime::net;
use runtime::shards::ShardId;
use server::Listener;

const PEERS: &str = "for other nodes";
const METRICS: &str = "for metrics (millrace.metrics.listen)";

/// Why a node cannot listen on a configured address.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// `millrace.metrics.listen` does not parse.
    #[error("millrace.metrics.listen={0} is not an address; write it as 127.0.0.1:9644")]
    Metrics(String),
    /// The host name has no address.
    #[error("listener {listener} names host {host}, which cannot be resolved ({source})")]
    Unresolved { listener: String, host: String, source: io::Error },
    /// Two listeners of this node would share connections.
    #[error(
        "listener {first} and listener {second} both use port {port}; each needs a port of its \
         own, unless one has an IPv4 address and the other an IPv6 address"
    )]
    Overlap { first: String, second: String, port: u16 },
    /// The ports of a shard-direct listener do not fit.
    #[error(
        "shard-direct listener {listener} needs one port for each of {shards} shards, from {first} \
         up, but {problem}; change its port"
    )]
    ShardPorts { listener: String, shards: usize, first: u16, problem: String },
    /// The operating system rejects the address.
    #[error("{address} of listener {listener} {}", advice(source))]
    Bind { listener: String, address: SocketAddr, source: io::Error },
    /// The path of a Unix socket cannot be used.
    #[error("{} of listener {listener} {}", path.display(), socket_advice(source))]
    Socket { listener: String, path: PathBuf, source: io::Error },
}

impl ListenError {
    /// The error for a Unix socket that cannot be bound.
    pub fn of_socket(socket: &SocketListener, source: io::Error) -> ListenError {
        ListenError::Socket { listener: socket.name.clone(), path: socket.path.clone(), source }
    }
}

fn socket_advice(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "is in use; stop the process that uses it or change the path".into()
        }
        io::ErrorKind::AlreadyExists => "exists and is not a socket; change the path".into(),
        io::ErrorKind::NotFound => "is in a directory that does not exist; create it".into(),
        _ => format!("cannot be bound ({error}); choose a path that this user may write to"),
    }
}

fn advice(error: &io::Error) -> String {
    let remedy = match error.kind() {
        io::ErrorKind::AddrInUse => {
            return "is in use; stop the process that uses it or change the port".to_owned();
        }
        io::ErrorKind::PermissionDenied => "use a port from 1024 up or grant CAP_NET_BIND_SERVICE",
        _ => {
            "use an address of this host, or an empty host for all of them; an address that only \
             clients see belongs in advertised.listeners"
        }
    };
    format!("cannot be bound ({error}); {remedy}")
}

/// The addresses that this node listens on.
#[derive(Clone, Debug)]
pub struct Addresses {
    /// In the order of `listeners`.
    pub clients: Vec<Listener>,
    /// The shard-direct listeners of the shards after the first, whose ports are in `clients`.
    pub shard_ports: Vec<(ShardId, Listener)>,
    /// The listeners on Unix sockets, which need no resolving.
    pub sockets: Vec<SocketListener>,
    /// Absent in a cluster of one.
    pub peers: Option<Listener>,
    /// Absent unless `millrace.metrics.listen` is set.
    pub metrics: Option<Listener>,
}

/// A listener whose host is resolved, before wildcards are widened.
struct Resolved {
    name: String,
    address: SocketAddr,
    /// The host was written as an IP address.
    is_literal: bool,
}

impl Addresses {
    /// Resolves the hosts. Blocks.
    pub fn resolve(config: &NodeConfig) -> Result<Addresses, ListenError> {
        let lookup = |host: &str, port: u16| Ok((host, port).to_socket_addrs()?.collect());
        Addresses::resolve_with(config, net::has_ipv6(), lookup)
    }

    fn resolve_with(
        config: &NodeConfig,
        has_ipv6: bool,
        lookup: impl Fn(&str, u16) -> io::Result<Vec<SocketAddr>>,
    ) -> Result<Addresses, ListenError> {
        let parse = |text: &String| Endpoint::parse(text).ok_or(ListenError::Metrics(text.clone()));
        let metrics = config.metrics_listen.as_ref().map(parse).transpose()?;
        let peers = config.quorum.peer_listener.as_ref();
        let endpoints = (config.listeners.iter().map(|l| (l.name.as_str(), &l.bind)))
            .chain(peers.map(|endpoint| (PEERS, endpoint)))
            .chain(metrics.as_ref().map(|endpoint| (METRICS, endpoint)));
        let mut resolved = Vec::new();
        for (name, Endpoint { host, port }) in endpoints {
            let address = match host.as_str() {
                "" => Ok(SocketAddr::from((Ipv6Addr::UNSPECIFIED, *port))),
                host => lookup(host, *port).and_then(choose),
            };
            let address = address.map_err(|source| ListenError::Unresolved {
                listener: name.to_owned(),
                host: host.clone(),
                source,
            })?;
            let is_literal = host.contains(':') || host.parse::<Ipv4Addr>().is_ok();
            resolved.push(Resolved { name: name.to_owned(), address, is_literal });
        }
        let mut clients = widen(&resolved, has_ipv6)?;
        let metrics = metrics.and_then(|_| clients.pop());
        let peers = peers.and_then(|_| clients.pop());
        let sockets = config.socket_listeners.clone();
        Ok(Addresses { clients, shard_ports: Vec::new(), sockets, peers, metrics })
    }

    /// Gives each of `shards` shards its port on the shard-direct listeners.
    pub fn with_shard_ports(
        mut self,
        config: &NodeConfig,
        shards: usize,
    ) -> Result<Addresses, ListenError> {
        let listeners = config.listeners.iter().zip(self.clients.clone());
        for (configured, mut listener) in listeners.filter(|(it, _)| it.is_shard_direct) {
            let error = |first, problem| {
                let listener = configured.name.clone();
                Err(ListenError::ShardPorts { listener, shards, first, problem })
            };
            let first = listener.address.port();
            let highest = first.max(configured.advertised.as_ref().map_or(0, |it| it.port));
            if usize::from(highest) + shards - 1 > usize::from(u16::MAX) {
                return error(highest, "ports end at 65535".to_owned());
            }
            for shard in 1..shards as u16 {
                // With port 0 the system chooses the port of each shard.
                listener.address.set_port(if first == 0 { 0 } else { first + shard });
                if let Some(other) = self.all().find(|it| overlap(it.address, listener.address)) {
                    let (name, port) = (&other.name, other.address.port());
                    return error(first, format!("listener {name} uses {port}"));
                }
                self.shard_ports.push((ShardId(shard), listener.clone()));
            }
        }
        Ok(self)
    }

    /// Every TCP listener of the node.
    pub fn all(&self) -> impl Iterator<Item = &Listener> {
        self.for_clients().chain(&self.peers).chain(&self.metrics)
    }

    /// The listeners that serve Kafka clients, with the ports of all shards.
    pub fn for_clients(&self) -> impl Iterator<Item = &Listener> {
        self.clients.iter().chain(self.shard_ports.iter().map(|(_, listener)| listener))
    }
}

/// Whether a client could reach both addresses with one connection attempt.
fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let is_wildcard = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() != 0 && one.port() == other.port() && (is_wildcard || one.ip() == other.ip())
}

/// Resolves the address of a port that a side thread serves. Blocks.
pub fn resolve_side_port(endpoint: &Endpoint) -> io::Result<SocketAddr> {
    match (endpoint.is_wildcard(), net::has_ipv6()) {
        (true, true) => Ok((Ipv6Addr::UNSPECIFIED, endpoint.port).into()),
        (true, false) => Ok((Ipv4Addr::UNSPECIFIED, endpoint.port).into()),
        (false, _) => choose((endpoint.host.as_str(), endpoint.port).to_socket_addrs()?.collect()),
    }
}

/// Fails if another process listens on one of `listeners`, and keeps other nodes from doing so
/// until the result is dropped.
pub async fn claim(listeners: &[Listener]) -> Result<net::PortClaim, ListenError> {
    let addresses: Vec<SocketAddr> = listeners.iter().map(|listener| listener.address).collect();
    net::PortClaim::take(&addresses).await.map_err(|net::ClaimError { address, source }| {
        let listener = listeners.iter().find(|listener| listener.address == address);
        let listener = listener.map(|listener| listener.name.clone()).unwrap_or_default();
        ListenError::Bind { listener, address, source }
    })
}

/// The first IPv4 address, else the first IPv6 one. Where a name also has addresses of other
/// hosts, those are skipped.
fn choose(mut found: Vec<SocketAddr>) -> io::Result<SocketAddr> {
    found.iter_mut().for_each(|address| address.set_ip(address.ip().to_canonical()));
    found.sort_by_key(SocketAddr::is_ipv6);
    let is_local = |mut address: SocketAddr| {
        address.set_port(0);
        net::check_free(address).is_ok()
    };
    let usable = found.iter().copied().find(|address| found.len() == 1 || is_local(*address));
    usable.or(found.first().copied()).ok_or(io::ErrorKind::NotFound.into())
}

/// Rejects listeners that overlap, and gives wildcards every address family that the host has.
fn widen(resolved: &[Resolved], has_ipv6: bool) -> Result<Vec<Listener>, ListenError> {
    let mut listeners = Vec::new();
    for (index, Resolved { name, address, is_literal }) in resolved.iter().enumerate() {
        let (ip, port) = (address.ip(), address.port());
        let mut shares_port = false;
        for (_, other) in resolved.iter().enumerate().filter(|(at, _)| *at != index) {
            if port == 0 || other.address.port() != port {
                continue;
            }
            shares_port = true;
            let other_ip = other.address.ip();
            let is_pair = *is_literal && other.is_literal && ip.is_ipv4() != other_ip.is_ipv4();
            if !is_pair && (ip == other_ip || ip.is_unspecified() || other_ip.is_unspecified()) {
                let (first, second) = (name.clone(), other.name.clone());
                return Err(ListenError::Overlap { first, second, port });
            }
        }
        let mut address = *address;
        // One of an IPv4 and IPv6 pair keeps to its family.
        if ip.is_unspecified() && !shares_port {
            address.set_ip(match has_ipv6 {
                true => IpAddr::from(Ipv6Addr::UNSPECIFIED),
                false => IpAddr::from(Ipv4Addr::UNSPECIFIED),
            });
        }
        listeners.push(Listener { name: name.clone(), address });
    }
    Ok(listeners)
}

/// Timeout of the DNS lookup of this host's domain at startup.
const DOMAIN_LOOKUP_MAX: Duration = Duration::from_secs(10);

/// The name that the node advertises by default: the host name, with its domain if it has one.
pub async fn host_name() -> String {
    let Some(name) = runtime::net::host_name() else { return "localhost".to_owned() };
    let lookup = runtime::time::timeout(DOMAIN_LOOKUP_MAX, runtime::net::canonical_name(&name));
    // A hosts file may make the name an alias of `localhost`, which is useless to other hosts.
    let qualifies = |full: &String| full.starts_with(&format!("{name}."));
    lookup.await.ok().flatten().filter(qualifies).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bound addresses, or the error. `both` has both loopback addresses, IPv6 first.
    fn bound(settings: &str, has_ipv6: bool) -> String {
        let text = format!(
            "node.id=1\nlog.dirs=/data\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             inter.broker.listener.name=A\n{settings}"
        );
        let config = NodeConfig::from_properties(&text).unwrap().0;
        let lookup = |host: &str, port: u16| {
            let found: &[&str] = match host {
                "both" => &["::1", "127.0.0.1"],
                "six" => &["::1"],
                "nowhere" => &[],
                literal => &[literal],
            };
            Ok(found.iter().map(|ip| SocketAddr::new(ip.parse().unwrap(), port)).collect())
        };
        match Addresses::resolve_with(&config, has_ipv6, lookup) {
            Ok(all) => all.all().map(|l| l.address.to_string()).collect::<Vec<_>>().join(" "),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn every_form_of_host_binds_as_in_kafka_for_clients_peers_and_metrics() {
        for (host, with_ipv6, without) in [
            ("", "[::]", "0.0.0.0"),
            ("0.0.0.0", "[::]", "0.0.0.0"),
            ("[::]", "[::]", "0.0.0.0"),
            ("both", "127.0.0.1", "127.0.0.1"),
            ("six", "[::1]", "[::1]"),
            ("::1", "[::1]", "[::1]"),
            ("[::ffff:127.0.0.1]", "127.0.0.1", "127.0.0.1"),
        ] {
            let settings = format!(
                "listeners=A://{host}:1,CONTROLLER://{host}:2\nmillrace.metrics.listen={host}:3\n\
                 advertised.listeners=A://a:1\ncontroller.quorum.voters=1@a:2,2@b:2\n"
            );
            for (has_ipv6, ip) in [(true, with_ipv6), (false, without)] {
                assert_eq!(bound(&settings, has_ipv6), format!("{ip}:1 {ip}:2 {ip}:3"), "{host}");
            }
        }
        assert!(bound("listeners=A://nowhere:1", true).contains("host nowhere, which cannot"));
    }

    #[test]
    fn listeners_share_a_port_only_on_addresses_that_do_not_overlap() {
        let bound = |listeners: &str| bound(&format!("listeners={listeners}\n"), true);
        assert_eq!(bound("A://0.0.0.0:1,B://[::1]:1"), "0.0.0.0:1 [::1]:1");
        assert_eq!(bound("A://0.0.0.0:1,B://[::]:1"), "0.0.0.0:1 [::]:1");
        assert_eq!(bound("A://127.0.0.1:0,B://:0"), "127.0.0.1:0 [::]:0");
        for overlapping in [
            "A://:1,B://127.0.0.1:1",
            "A://both:1,B://127.0.0.1:1",
            "A://127.0.0.1:1\nmillrace.metrics.listen=0.0.0.0:1",
            "A://both:1\nmillrace.peer.listener=both:1\ncontroller.quorum.voters=1@a:1,2@b:1",
        ] {
            assert!(bound(overlapping).contains("both use port 1"), "{overlapping}");
        }
    }
}
