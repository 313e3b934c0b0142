//! `controller.quorum.voters`, `controller.quorum.bootstrap.servers` and the peer listener: which
//! nodes are metadata voters, how a node finds them, and where it listens for other nodes.
//!
//! A node that sets neither key is a single-node cluster and opens no peer socket. So is a sole
//! voter, unless it has a controller listener through which brokers can join.
//!
//! A voter's address is the one that its peers connect to: in a combined-roles Kafka file, the
//! controller listener. With bootstrap servers the voter set is stored in the cluster, not in the
//! file. One node bootstraps the cluster and the others join it. That node either sets
//! `millrace.quorum.standalone`, whatever else its file says, or lists only itself as a server.

use crate::broker_values::BrokerValues;
use crate::error::ConfigError;
use crate::listeners::{self, Endpoint, Listener};

/// A metadata voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    pub node_id: i32,
    pub address: Endpoint,
}

/// The quorum and peer settings from the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    /// Sorted by id; empty for a single-node cluster and for a dynamic quorum.
    pub voters: Vec<Voter>,
    /// The addresses to contact when this node knows no other node.
    pub bootstrap: Vec<Endpoint>,
    /// With an empty data directory this node bootstraps a cluster as its only voter.
    pub standalone: bool,
    /// A voter with an empty data directory bootstraps the cluster without waiting for all voters.
    pub bootstraps_with_majority: bool,
    /// `process.roles` includes `controller`, so the node may be chosen to replace a voter.
    pub is_controller: bool,
    /// A node that is not a metadata voter adds itself to the voters (KIP-853).
    pub auto_join: bool,
    /// The bind address for other nodes; `None` in a single-node cluster.
    pub peer_listener: Option<Endpoint>,
    /// The address that other nodes connect to; a wildcard stands for this machine's host name.
    pub peer_advertised: Option<Endpoint>,
}

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const STANDALONE: &str = "millrace.quorum.standalone";
const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";
const ROLES: &str = "process.roles";
const PEER_LISTENER: &str = "millrace.peer.listener";
/// The offset of a broker-only node's peer port from the port of its first listener.
const PEER_PORT_OFFSET: u16 = 1000;

impl Quorum {
    /// Whether this node communicates with other nodes.
    pub fn is_clustered(&self) -> bool {
        !self.voters.is_empty() || !self.bootstrap.is_empty()
    }
}

pub(crate) fn resolve(
    values: &BrokerValues,
    node_id: i32,
    listeners: &[Listener],
) -> Result<Quorum, ConfigError> {
    let mut voters = voters(values)?;
    let mut bootstrap = bootstrap_servers(values)?;
    let me = voters.iter().find(|voter| voter.node_id == node_id);
    let advertised = me.map(|voter| voter.address.clone());
    let is_voter = me.is_some();
    let is_standalone = values.boolean(STANDALONE);
    if bootstrap.is_empty() && voters.iter().all(|voter| voter.node_id == node_id) {
        if is_standalone {
            voters.clear();
        } else if !accepts_brokers(values, advertised.as_ref()) {
            return Ok(Quorum::default());
        }
    }
    let advertised = match advertised {
        None => listeners::advertised_controller(values)?,
        known => known,
    };
    let listener = match values.text(PEER_LISTENER).filter(|text| !text.is_empty()) {
        Some(text) => parse_address(&text).ok_or_else(|| ConfigError::Rejected {
            name: PEER_LISTENER.to_owned(),
            value: text,
            reason: "write host:port, as in 10.0.0.7:9093".to_owned(),
        })?,
        None => match listeners::controller(values)? {
            Some(endpoint) => endpoint,
            None => match listeners.first() {
                Some(first) => {
                    let derived = derived_peer_address(&first.bind, advertised.as_ref());
                    if is_voter {
                        check_voter_port_is_free(values, listeners, &derived)?;
                    }
                    derived
                }
                None => {
                    return Err(ConfigError::Missing {
                        name: "listeners",
                        example: "CONTROLLER://:9093",
                    });
                }
            },
        },
    };
    if listener.port == 0 {
        let value = listener.to_string();
        let reason = "nodes of a cluster must know each other's ports; choose one".to_owned();
        return Err(ConfigError::BadListener { name: "listeners", value, reason });
    }
    let advertised = advertised.unwrap_or_else(|| Endpoint {
        host: match listeners.first().and_then(|first| first.advertised.as_ref()) {
            Some(advertised) if listener.is_wildcard() => advertised.host.clone(),
            _ => listener.host.clone(),
        },
        port: listener.port,
    });
    if voters.is_empty() && bootstrap.is_empty() {
        bootstrap.push(advertised.clone());
    }
    let names_itself = bootstrap.iter().all(|server| is_same(server, &advertised, &listener));
    let standalone = voters.is_empty() && (names_itself || is_standalone);
    let (peer_listener, peer_advertised) = (Some(listener), Some(advertised));
    let roles = values.list(ROLES);
    let is_controller = roles.is_empty() || roles.iter().any(|role| role == "controller");
    let auto_join = values.boolean(AUTO_JOIN) && is_controller;
    let bootstraps_with_majority = values.boolean("millrace.quorum.found.with.majority");
    Ok(Quorum {
        voters,
        bootstrap,
        standalone,
        bootstraps_with_majority,
        is_controller,
        auto_join,
        peer_listener,
        peer_advertised,
    })
}

/// Whether a node that lists no other node listens for brokers. `voter` is its own entry in the
/// voters.
fn accepts_brokers(values: &BrokerValues, voter: Option<&Endpoint>) -> bool {
    // A single node whose controller listener cannot be served still starts, without it.
    let controller = listeners::controller(values).ok().flatten().is_some_and(|it| it.port != 0);
    let has_listener = controller || values.text(PEER_LISTENER).is_some_and(|it| !it.is_empty());
    !is_broker(values) || (has_listener && voter.is_some_and(|address| address.port != 0))
}

/// Whether `process.roles` lets this node serve clients and host replicas.
pub(crate) fn is_broker(values: &BrokerValues) -> bool {
    let roles = values.list(ROLES);
    roles.is_empty() || roles.iter().any(|role| role == "broker")
}

/// Whether a server is this node.
fn is_same(server: &Endpoint, advertised: &Endpoint, listener: &Endpoint) -> bool {
    const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
    let has = |names: &[&str], host: &str| names.contains(&host);
    let is_local =
        has(&LOCAL, &server.host) && (listener.is_wildcard() || has(&LOCAL, &listener.host));
    let by_listener = server.port == listener.port && (is_local || server.host == listener.host);
    server == advertised || by_listener
}

fn bootstrap_servers(values: &BrokerValues) -> Result<Vec<Endpoint>, ConfigError> {
    let servers = values.list(BOOTSTRAP).into_iter().filter(|text| !text.is_empty());
    let parse = |text: String| {
        parse_address(&text).filter(|address| !address.host.is_empty()).ok_or_else(|| {
            let reason = "write host:port, as in 10.0.0.7:9093".to_owned();
            ConfigError::Rejected { name: BOOTSTRAP.to_owned(), value: text, reason }
        })
    };
    servers.map(parse).collect()
}

/// The peer address of a node without a controller listener: its voter port if it is a voter, else
/// a fixed offset from the client port.
fn derived_peer_address(bind: &Endpoint, voter: Option<&Endpoint>) -> Endpoint {
    let port = voter.map_or(bind.port.wrapping_add(PEER_PORT_OFFSET), |voter| voter.port);
    Endpoint { host: bind.host.clone(), port }
}

/// A listener on the voter's port is meant for other nodes, but counts as a client listener unless
/// `controller.listener.names` has its name.
fn check_voter_port_is_free(
    values: &BrokerValues,
    listeners: &[Listener],
    peer: &Endpoint,
) -> Result<(), ConfigError> {
    const NAMES: &str = "controller.listener.names";
    const OWN_PORT: &str = "give the voter a port of its own";
    let overlaps = |bind: &Endpoint| {
        let is_same_host = bind.host == peer.host || bind.host.is_empty() || peer.host.is_empty();
        peer.port != 0 && bind.port == peer.port && is_same_host
    };
    let Some(Listener { name, .. }) = listeners.iter().find(|it| overlaps(&it.bind)) else {
        return Ok(());
    };
    let (key, reason) = match listeners.len() {
        1 => (VOTERS, format!("listener {name} serves clients on this node's port; {OWN_PORT}")),
        _ => (
            NAMES,
            format!(
                "listener {name} has this node's port in {VOTERS}, but is not named here; set \
                 `{NAMES}={name}`, or {OWN_PORT}"
            ),
        ),
    };
    let value = values.get(key).unwrap_or_default().to_owned();
    Err(ConfigError::Rejected { name: key.to_owned(), value, reason })
}

/// `id@host:port,id@host:port`
fn voters(values: &BrokerValues) -> Result<Vec<Voter>, ConfigError> {
    let mut voters: Vec<Voter> = Vec::new();
    for text in values.list(VOTERS).into_iter().filter(|text| !text.is_empty()) {
        let rejected = |reason: &str| ConfigError::Rejected {
            name: VOTERS.to_owned(),
            value: text.clone(),
            reason: reason.to_owned(),
        };
        let voter = parse_voter(&text).ok_or_else(|| {
            rejected("write id@host:port pairs, as in 1@host-a:9093,2@host-b:9093,3@host-c:9093")
        })?;
        if voters.iter().any(|known| known.node_id == voter.node_id) {
            return Err(rejected("each voter must have a different id"));
        }
        voters.push(voter);
    }
    voters.sort_by_key(|voter| voter.node_id);
    Ok(voters)
}

fn parse_voter(text: &str) -> Option<Voter> {
    let (id, address) = text.split_once('@')?;
    let node_id = id.trim().parse().ok().filter(|id| *id >= 0)?;
    Some(Voter { node_id, address: parse_address(address)? })
}

/// `host:port` or `[v6]:port`.
fn parse_address(text: &str) -> Option<Endpoint> {
    let (host, port) = text.trim().rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']')?,
        None if host.contains([':', '[', ']']) => return None,
        None => host,
    };
    Some(Endpoint { host: host.to_owned(), port: port.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quorum(text: &str) -> Result<Quorum, ConfigError> {
        let values = BrokerValues::from_properties(text)?.0;
        resolve(&values, 2, &listeners::resolve(&values)?)
    }

    const LISTENERS: &str = "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:19092\n\
                             controller.listener.names=CONTROLLER\n";

    #[test]
    fn a_listener_on_the_voters_port_leads_to_the_key_that_should_name_it() {
        let file = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
                    listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
                    controller.quorum.voters=1@a:9093,2@b:9093\n";
        for line in ["", "controller.listener.names=", "controller.listener.names=CONTROLER"] {
            let error = quorum(&format!("{file}{line}")).unwrap_err().to_string();
            assert!(error.contains("set `controller.listener.names=CONTROLLER`"), "{error}");
        }
        assert!(quorum(&format!("{file}controller.listener.names=CONTROLLER")).is_ok());
        let error = quorum("controller.quorum.voters=1@a:9092,2@b:9092").unwrap_err().to_string();
        assert!(error.starts_with("controller.quorum.voters=1@a:9092"), "{error}");
    }

    #[test]
    fn a_sole_voter_is_a_single_node_cluster() {
        assert_eq!(quorum("").unwrap(), Quorum::default());
        assert_eq!(quorum("controller.quorum.voters=2@127.0.0.1:0").unwrap(), Quorum::default());
    }

    #[test]
    fn the_only_voter_listens_for_brokers_if_it_has_a_controller_listener() {
        let voter = "controller.quorum.voters=2@127.0.0.1:19092\n";
        assert_eq!(quorum(voter).unwrap(), Quorum::default());
        let listening = quorum(&format!("{LISTENERS}{voter}")).unwrap();
        assert_eq!(listening.peer_listener.unwrap().to_string(), "127.0.0.1:19092");
    }

    #[test]
    fn a_dedicated_controller_has_a_controller_listener_and_no_other() {
        let file =
            format!("process.roles=controller\ncontroller.quorum.voters=2@h:9093\n{LISTENERS}");
        let message = quorum(&file).unwrap_err().to_string();
        assert!(message.contains("process.roles=broker,controller"), "{message}");
        let quorum = quorum(&format!("{file}listeners=CONTROLLER://:9093")).unwrap();
        assert_eq!(quorum.peer_advertised.unwrap().to_string(), "h:9093");
    }

    #[test]
    fn the_controller_listener_is_the_peer_listener() {
        let text = format!("{LISTENERS}controller.quorum.voters=3@c:3,1@a:1,2@b:2\n");
        let quorum = quorum(&text).unwrap();
        assert!(quorum.is_clustered());
        let ids: Vec<i32> = quorum.voters.iter().map(|voter| voter.node_id).collect();
        assert_eq!(ids, [1, 2, 3]);
        assert_eq!(quorum.peer_listener.unwrap().to_string(), "127.0.0.1:19092");
        assert_eq!(quorum.peer_advertised.unwrap().to_string(), "b:2");
    }

    #[test]
    fn without_a_controller_listener_the_peer_port_is_derived_from_the_client_port() {
        let text = "listeners=PLAINTEXT://10.0.0.7:9092\ncontroller.quorum.voters=1@a:1\n";
        let derived_peer_address = quorum(text).unwrap();
        assert_eq!(derived_peer_address.peer_listener.unwrap().to_string(), "10.0.0.7:10092");
        assert_eq!(derived_peer_address.peer_advertised.unwrap().to_string(), "10.0.0.7:10092");
        let chosen = quorum(&format!("{text}millrace.peer.listener=[::1]:7\n")).unwrap();
        assert_eq!(chosen.peer_listener.unwrap().to_string(), "[::1]:7");
    }

    #[test]
    fn auto_join_applies_unless_the_node_is_broker_only() {
        let text =
            "controller.quorum.bootstrap.servers=a:1\ncontroller.quorum.auto.join.enable=true\n";
        let asks = |roles: &str| quorum(&format!("{text}{roles}")).unwrap().auto_join;
        assert!(asks(""));
        assert!(asks("process.roles=broker,controller\n"));
        assert!(!asks("process.roles=broker\n"));
    }

    #[test]
    fn a_node_that_lists_only_itself_bootstraps_a_cluster_and_any_other_joins_one() {
        let servers =
            |servers: &str| format!("{LISTENERS}controller.quorum.bootstrap.servers={servers}\n");
        let first = quorum(&servers("localhost:19092")).unwrap();
        assert!(first.is_clustered() && first.standalone && first.voters.is_empty());
        assert_eq!(first.peer_advertised.unwrap().to_string(), "127.0.0.1:19092");
        let joins = quorum(&servers("localhost:19092,b:19092")).unwrap();
        assert!(joins.is_clustered() && !joins.standalone);
        assert_eq!(joins.bootstrap.len(), 2);
        let configured = servers("localhost:19092,b:19092") + "millrace.quorum.standalone=true\n";
        assert!(quorum(&configured).unwrap().standalone);
        let voters = servers("b:19092") + "controller.quorum.voters=1@b:19092,2@c:1\n";
        assert!(!quorum(&voters).unwrap().standalone, "the file lists the voters");
        assert!(quorum(&servers("b")).unwrap_err().to_string().contains("bootstrap.servers"));
    }

    #[test]
    fn a_standalone_node_accepts_peers_regardless_of_its_other_settings() {
        for more in ["", "controller.quorum.voters=2@127.0.0.1:19092\n"] {
            let configured = format!("{LISTENERS}{more}millrace.quorum.standalone=true\n");
            let quorum = quorum(&configured).unwrap();
            assert!(quorum.is_clustered() && quorum.standalone && quorum.voters.is_empty());
            assert_eq!(quorum.peer_listener.unwrap().to_string(), "127.0.0.1:19092");
        }
    }

    #[test]
    fn the_advertised_controller_listener_is_the_advertised_peer_address() {
        let text = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n\
                    advertised.listeners=PLAINTEXT://a:9092,CONTROLLER://a:19093\n\
                    controller.quorum.bootstrap.servers=a:19093\n";
        let quorum = quorum(text).unwrap();
        assert_eq!(quorum.peer_advertised.unwrap().to_string(), "a:19093");
        assert!(quorum.standalone);
    }

    #[test]
    fn invalid_voters_are_rejected_with_the_key_name() {
        for bad in ["1@a", "a:1", "-1@a:1", "1@a:x", "1@a:1,1@b:2", "1@a:1:2"] {
            let message = quorum(&format!("controller.quorum.voters={bad}")).unwrap_err();
            assert!(message.to_string().contains("controller.quorum.voters"), "{message}");
        }
    }
}
