//! Which new connections a node accepts. Sans-I/O; `connection_limits` does the counting.
//!
//! A full node keeps a few connections for its operator, who could otherwise neither see nor raise
//! the limit. Source: Kafka's `ConnectionQuotas`, which exempts the inter-broker listener.

use std::{collections::BTreeMap, net::IpAddr};

/// The memory of an idle connection.
pub const CONNECTION_BYTES: usize = 2 << 10;
/// The same with a TLS session that holds most of a record.
pub const TLS_CONNECTION_BYTES: usize = 24 << 10;
/// The connections that a node accepts beyond its limits.
pub const OPERATOR_CONNECTIONS: usize = 32;

/// Why a new connection was closed at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("the node has max.connections = {limit} connections")]
    Node { limit: usize },
    #[error(
        "the limit of open files leaves room for {room} connections; raise LimitNOFILE or \
         `ulimit -n`"
    )]
    Descriptors { room: usize },
    #[error(
        "connections take all of their {bytes} bytes of memory; raise millrace.memory.bytes, or \
         set max.connections"
    )]
    Memory { bytes: usize },
    #[error("{address} has max.connections.per.ip = {limit} connections")]
    Address { address: IpAddr, limit: usize },
}

impl Rejection {
    /// The limit's name in health.
    pub fn limit_name(&self) -> &'static str {
        match self {
            Rejection::Node { .. } => "max.connections",
            Rejection::Descriptors { .. } => "open files",
            Rejection::Memory { .. } => "connection memory",
            Rejection::Address { .. } => "max.connections.per.ip",
        }
    }
}

/// The limits on a node's connections.
#[derive(Clone, Debug)]
pub struct ConnectionRules {
    pub per_node_max: usize,
    /// The connections that the process has descriptors for, besides the operator's.
    pub descriptors_max: usize,
    /// The memory of all connections.
    pub bytes_max: usize,
    pub per_address_max: usize,
    /// Replaces a higher `per_address_max` while the node is nine tenths full.
    pub crowded_per_address_max: usize,
    /// Replace both limits per address.
    pub overrides: BTreeMap<IpAddr, usize>,
}

/// A new connection.
#[derive(Clone, Copy, Debug)]
pub struct Applicant {
    pub address: IpAddr,
    pub bytes: usize,
    pub origin: Origin,
    /// Its clients may take half of the operator's connections. By default that listener is the
    /// one that applications use too.
    pub is_on_inter_broker_listener: bool,
}

/// Decides whether a client may use the operator's connections.
#[derive(Clone, Copy, Debug)]
pub enum Origin {
    Remote,
    /// It may, unless its address is what has filled the node.
    SameHost,
    ControllerListener,
}

/// The open connections of a node.
#[derive(Debug, Default)]
pub struct Census {
    pub total: usize,
    pub bytes: usize,
    /// Those that were accepted beyond the limits.
    pub of_operator: usize,
    pub by_address: BTreeMap<IpAddr, usize>,
}

impl ConnectionRules {
    /// Returns whether `new` takes one of the operator's connections.
    pub(crate) fn check(&self, open: &Census, new: Applicant) -> Result<bool, Rejection> {
        let Applicant { address, bytes, origin, is_on_inter_broker_listener } = new;
        let held = open.by_address.get(&address).copied().unwrap_or(0);
        let own_limit = self.overrides.get(&address).copied();
        let limit = own_limit.unwrap_or(self.per_address_max);
        let crowded_limit = own_limit.unwrap_or(self.crowded_per_address_max);
        let rejection = if open.total >= self.per_node_max {
            Rejection::Node { limit: self.per_node_max }
        } else if open.total >= self.descriptors_max {
            Rejection::Descriptors { room: self.descriptors_max }
        } else if open.bytes + bytes > self.bytes_max {
            Rejection::Memory { bytes: self.bytes_max }
        } else if held >= limit {
            Rejection::Address { address, limit }
        } else if held >= crowded_limit && open.total >= self.capacity(open) / 10 * 9 {
            Rejection::Address { address, limit: crowded_limit }
        } else {
            return Ok(false);
        };
        let extra_max = match origin {
            Origin::ControllerListener => OPERATOR_CONNECTIONS,
            Origin::SameHost if 2 * held < open.total => OPERATOR_CONNECTIONS,
            _ if is_on_inter_broker_listener => OPERATOR_CONNECTIONS / 2,
            Origin::SameHost | Origin::Remote => 0,
        };
        if held < limit && open.of_operator < extra_max { Ok(true) } else { Err(rejection) }
    }

    /// How many connections fit, if further ones are like the open ones.
    pub(crate) fn capacity(&self, open: &Census) -> usize {
        let bytes_each = open.bytes.checked_div(open.total).unwrap_or(CONNECTION_BYTES);
        self.per_node_max.min(self.descriptors_max).min(self.bytes_max / bytes_each)
    }
}
