//! `listeners`, `advertised.listeners` and `listener.security.protocol.map` as one list.
//!
//! The controller listeners of a combined-roles Kafka file are recognized by
//! `controller.listener.names` and omitted: they serve no clients, and `quorum.rs` handles them.
//! Unix sockets are omitted too; see `socket_listeners.rs`.
//! Invariant: every listener has a unique name and a security protocol.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use crate::broker_values::BrokerValues;
use crate::error::ConfigError;
use crate::security_protocol::SecurityProtocol;
use crate::socket_listeners;

/// A bind address or an advertised address. An empty host means every interface when binding, and
/// the machine's host name when advertising.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
}

impl Endpoint {
    /// `host:port` in the forms that Kafka accepts: the host may be empty, and an IPv6 address may
    /// have a zone and need not be in brackets.
    pub fn parse(text: &str) -> Option<Endpoint> {
        let (host, port) = text.rsplit_once(':')?;
        let host = match host.strip_prefix('[') {
            Some(inner) => inner.strip_suffix(']')?,
            None => host,
        };
        let is_name = host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._%".contains(&b));
        let is_ipv6 = host.split('%').next().is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok());
        let is_valid = (is_name || is_ipv6) && port.bytes().all(|b| b.is_ascii_digit());
        Some(Endpoint { host: host.to_owned(), port: port.parse().ok().filter(|_| is_valid)? })
    }

    /// Whether this is a wildcard address, which remote clients cannot connect to.
    pub fn is_wildcard(&self) -> bool {
        let is_wildcard = |ip: IpAddr| ip.to_canonical().is_unspecified();
        self.host.is_empty() || self.host.parse().is_ok_and(is_wildcard)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Upper case, as Kafka compares them.
    pub name: String,
    pub bind: Endpoint,
    /// `None` advertises the bound address, or the machine's host name for a wildcard address.
    pub advertised: Option<Endpoint>,
    /// Each shard has its own port, counted up from those of `bind` and `advertised`.
    pub is_shard_direct: bool,
}

/// On a shard-direct listener, shard N of a node has the broker id `node.id + N * SHARD_ID_STEP`.
/// With 1,024 shards that stays below 2^30: Java's clients use the upper half for coordinators.
pub const SHARD_ID_STEP: i32 = 1_000_000;

pub(crate) const LISTENERS: &str = "listeners";
pub(crate) const ADVERTISED: &str = "advertised.listeners";
const INTER_BROKER: &str = "inter.broker.listener.name";
const SHARD_DIRECT: &str = "millrace.shard.direct.listeners";
const PROTOCOLS: &str = "listener.security.protocol.map";

pub(crate) fn resolve(values: &BrokerValues) -> Result<Vec<Listener>, ConfigError> {
    let controllers = upper(values.list("controller.listener.names"));
    let protocols = protocols(values)?;
    // A typo must not turn the traffic between nodes into plaintext.
    if let Some(value) = values.text(INTER_BROKER).filter(|name| !name.is_empty())
        && !protocols.contains_key(&value.to_ascii_uppercase())
        && values.uses_security()
    {
        let reason = format!("{PROTOCOLS} has no entry for {value}");
        return Err(ConfigError::BadListener { name: INTER_BROKER, value, reason });
    }
    let mut advertised = BTreeMap::new();
    for (name, endpoint, text) in parse_list(values, ADVERTISED)? {
        if controllers.contains(&name) {
            continue;
        }
        if endpoint.is_wildcard() && !endpoint.host.is_empty() {
            let reason = "clients cannot connect to a wildcard address; name a host, or leave it \
                          empty to use this machine's host name"
                .to_owned();
            return Err(ConfigError::BadListener { name: ADVERTISED, value: text, reason });
        }
        advertised.insert(name, (endpoint, text));
    }
    let mut listeners: Vec<Listener> = Vec::new();
    for (name, bind, text) in parse_list(values, LISTENERS)? {
        let bad = |reason: String| ConfigError::BadListener {
            name: LISTENERS,
            value: text.clone(),
            reason,
        };
        if controllers.contains(&name) {
            continue;
        }
        if !protocols.contains_key(&name) {
            return Err(bad(format!("{PROTOCOLS} has no entry for {name}")));
        }
        if listeners.iter().any(|l| l.name == name) {
            return Err(bad("each listener must have a different name".to_owned()));
        }
        if listeners.iter().any(|l| l.bind == bind && bind.port != 0) {
            return Err(bad("each listener must have a different port".to_owned()));
        }
        let advertised = advertised.remove(&name).map(|(endpoint, _)| endpoint);
        listeners.push(Listener { name, bind, advertised, is_shard_direct: false });
    }
    mark_shard_direct(values, &mut listeners)?;
    if let Some((name, (_, value))) = advertised.into_iter().next() {
        let reason = format!("listeners has no {name}");
        return Err(ConfigError::BadListener { name: ADVERTISED, value, reason });
    }
    let has_socket = values.list(LISTENERS).iter().any(|it| socket_listeners::split(it).is_some());
    let serves_clients = has_socket || !listeners.is_empty();
    if serves_clients != crate::quorum::is_broker(values) {
        let reason = match serves_clients {
            false => "no listener is left for clients; add one, or set process.roles=controller",
            true => {
                "a dedicated controller serves no clients; keep only the listener that \
                 controller.listener.names names, or set process.roles=broker,controller"
            }
        };
        let reason = reason.to_owned();
        let value = values.get(LISTENERS).unwrap_or_default().to_owned();
        return Err(ConfigError::BadListener { name: LISTENERS, value, reason });
    }
    Ok(listeners)
}

fn mark_shard_direct(values: &BrokerValues, listeners: &mut [Listener]) -> Result<(), ConfigError> {
    // A dedicated controller may share its settings with the brokers.
    let names = values.list(SHARD_DIRECT).into_iter().filter(|_| crate::quorum::is_broker(values));
    for name in names {
        let bad =
            |reason| ConfigError::BadListener { name: SHARD_DIRECT, value: name.clone(), reason };
        let listener = listeners.iter_mut().find(|it| it.name.eq_ignore_ascii_case(&name));
        let unknown = || bad(format!("listeners has no client listener {name}"));
        listener.ok_or_else(unknown)?.is_shard_direct = true;
        if values.integer("node.id").is_some_and(|id| id >= SHARD_ID_STEP.into()) {
            let reason = format!("the ids of shards need a node.id below {SHARD_ID_STEP}");
            return Err(bad(reason));
        }
    }
    Ok(())
}

/// The bind address of the controller listener, if one is configured.
pub(crate) fn controller(values: &BrokerValues) -> Result<Option<Endpoint>, ConfigError> {
    let controllers = upper(values.list("controller.listener.names"));
    let listeners = parse_list(values, LISTENERS)?;
    let first = listeners.into_iter().find(|(name, ..)| controllers.contains(name));
    Ok(first.map(|(_, endpoint, _)| endpoint))
}

/// The controller listener's entry in `advertised.listeners`.
pub(crate) fn advertised_controller(
    values: &BrokerValues,
) -> Result<Option<Endpoint>, ConfigError> {
    let controllers = upper(values.list("controller.listener.names"));
    let configured = parse_list(values, ADVERTISED)?.into_iter();
    let of_controller = configured.filter(|(name, ..)| controllers.contains(name));
    let mut endpoints = of_controller.map(|(_, endpoint, _)| endpoint);
    Ok(endpoints.find(|endpoint| endpoint.port != 0))
}

fn upper(names: Vec<String>) -> Vec<String> {
    names.into_iter().map(|name| name.to_ascii_uppercase()).collect()
}

/// The protocol of each listener name.
pub(crate) fn protocols(
    values: &BrokerValues,
) -> Result<BTreeMap<String, SecurityProtocol>, ConfigError> {
    // Kafka maps controller listeners to PLAINTEXT by default.
    let controllers = upper(values.list("controller.listener.names")).into_iter();
    let mut map: BTreeMap<_, _> = controllers.map(|name| (name, Default::default())).collect();
    let text = values.get(PROTOCOLS).unwrap_or_default();
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let bad = |reason: &str| ConfigError::BadListener {
            name: PROTOCOLS,
            value: pair.to_owned(),
            reason: reason.to_owned(),
        };
        let (name, protocol) = pair.split_once(':').ok_or_else(|| bad("write NAME:PROTOCOL"))?;
        let protocol = SecurityProtocol::parse(protocol.trim())
            .ok_or_else(|| bad("protocols are PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL"))?;
        map.insert(name.trim().to_ascii_uppercase(), protocol);
    }
    Ok(map)
}

type Parsed = (String, Endpoint, String);

fn parse_list(values: &BrokerValues, key: &'static str) -> Result<Vec<Parsed>, ConfigError> {
    let parse = |text: String| match parse_endpoint(&text) {
        Some((name, endpoint)) => Ok((name, endpoint, text)),
        None => {
            let reason = "write NAME:///path for a Unix socket, or NAME://host:port, as in \
                          PLAINTEXT://localhost:9092"
                .to_owned();
            Err(ConfigError::BadListener { name: key, value: text, reason })
        }
    };
    let entries = values.list(key).into_iter();
    entries.filter(|text| socket_listeners::split(text).is_none()).map(parse).collect()
}

/// `NAME://host:port`, `NAME://:port`, `NAME://[v6]:port`.
fn parse_endpoint(text: &str) -> Option<(String, Endpoint)> {
    let (name, rest) = split_name(text)?;
    Some((name, Endpoint::parse(rest)?))
}

/// The name of an entry in upper case, and what follows its `://`.
pub(crate) fn split_name(text: &str) -> Option<(String, &str)> {
    let (name, rest) = text.split_once("://")?;
    let valid_name =
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(&b));
    valid_name.then(|| (name.to_ascii_uppercase(), rest))
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listeners(text: &str) -> Result<Vec<Listener>, ConfigError> {
        resolve(&BrokerValues::from_properties(text)?.0)
    }

    #[test]
    fn endpoints_have_a_name_a_host_and_a_port() {
        let ok =
            |text: &str| parse_endpoint(text).map(|(n, e)| format!("{n} {} {}", e.host, e.port));
        assert_eq!(ok("plaintext://:9092").unwrap(), "PLAINTEXT  9092");
        assert_eq!(ok("A_b.c-1://h:0").unwrap(), "A_B.C-1 h 0");
        assert_eq!(ok("P://[::1]:9").unwrap(), "P ::1 9");
        assert_eq!(ok("P://::1:9").unwrap(), "P ::1 9");
        assert_eq!(ok("P://[fe80::1%eth0]:9").unwrap(), "P fe80::1%eth0 9");
        let bad_ports = ["", "P", "P://h", "P://h:", "P://h:+1", "P://h:65536", "://h:1"];
        let bad_hosts = ["P://<ip>:1", "P://http://h:1", "P://h:1:2", "P://a b:1", "P://[::1:9"];
        for bad in bad_ports.into_iter().chain(bad_hosts) {
            assert_eq!(ok(bad), None, "{bad}");
        }
    }

    #[test]
    fn the_default_is_plaintext_on_every_interface() {
        let found = listeners("node.id=1").unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].bind, Endpoint { host: String::new(), port: 9092 });
        assert_eq!(found[0].advertised, None);
    }

    #[test]
    fn controller_listeners_are_omitted() {
        let text = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
                    controller.listener.names=CONTROLLER\n\
                    advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n";
        let found = listeners(text).unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].advertised.as_ref().unwrap().to_string(), "localhost:9092");
    }

    #[test]
    fn a_shard_direct_listener_must_exist_and_leave_room_for_the_ids_of_shards() {
        let with = |id: i32, name: &str| {
            let both = "listeners=PLAINTEXT://:1,SSL://:2";
            listeners(&format!("node.id={id}\n{both}\nmillrace.shard.direct.listeners={name}"))
        };
        let found = with(999_999, "ssl").unwrap();
        assert_eq!((found[0].is_shard_direct, found[1].is_shard_direct), (false, true));
        assert!(with(1, "OTHER").unwrap_err().to_string().contains("no client listener OTHER"));
        assert!(with(1_000_000, "SSL").unwrap_err().to_string().contains("node.id below"));
    }

    #[test]
    fn an_advertised_host_may_be_empty() {
        let found = listeners("advertised.listeners=PLAINTEXT://:19092").unwrap();
        assert_eq!(found[0].advertised, Some(Endpoint { host: String::new(), port: 19092 }));
    }

    #[test]
    fn every_listener_needs_a_protocol() {
        let text = "listeners=OUTSIDE://:9092\nlistener.security.protocol.map=OUTSIDE:SASL_SSL";
        assert!(listeners(text).is_ok() && listeners("listeners=SSL://:9092").is_ok());
        let between = listeners(&format!("{text}\ninter.broker.listener.name=INSIDE"))
            .unwrap_err()
            .to_string();
        assert!(between.contains("has no entry for INSIDE"), "{between}");
        let unmapped = listeners("listeners=OUTSIDE://:9092").unwrap_err().to_string();
        assert!(unmapped.contains("has no entry for OUTSIDE"), "{unmapped}");
    }

    #[test]
    fn an_advertised_listener_must_exist_and_be_reachable() {
        let wildcard = "clients cannot connect to a wildcard address";
        for (text, reason) in [
            ("advertised.listeners=OTHER://localhost:9092", "listeners has no OTHER"),
            ("advertised.listeners=PLAINTEXT://0.0.0.0:9092", wildcard),
            ("advertised.listeners=PLAINTEXT://[0:0:0:0:0:0:0:0]:9092", wildcard),
            ("listeners=PLAINTEXT://:1,PLAINTEXT://:2", "must have a different name"),
            (
                "listeners=CONTROLLER://:1\ncontroller.listener.names=CONTROLLER",
                "no listener is left for clients",
            ),
        ] {
            let error = listeners(text).unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
