//! `max.connections.per.ip.overrides`: connection limits for single addresses and host names.

use std::collections::BTreeMap;
use std::net::IpAddr;

pub(crate) const IP_OVERRIDES: &str = "max.connections.per.ip.overrides";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionOverrides {
    pub addresses: BTreeMap<IpAddr, usize>,
    /// The broker resolves these once, whenever its settings change.
    pub hosts: BTreeMap<String, usize>,
}

impl ConnectionOverrides {
    /// Parses `host:count,address:count`. A negative count admits no connection, as in Kafka.
    pub(crate) fn parse(text: &str) -> Option<ConnectionOverrides> {
        let mut overrides = ConnectionOverrides::default();
        for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
            let (host, count) = pair.rsplit_once(':')?;
            let count = usize::try_from(count.trim().parse::<i32>().ok()?).unwrap_or(0);
            let host = host.trim().trim_matches(['[', ']']);
            let is_name = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
            match host.parse() {
                Ok(address) => overrides.addresses.insert(address, count),
                Err(_) if !host.is_empty() && host.chars().all(is_name) => {
                    overrides.hosts.insert(host.to_owned(), count)
                }
                Err(_) => return None,
            };
        }
        Some(overrides)
    }
}
