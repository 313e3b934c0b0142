//! Lookup across all broker key tables.

use std::sync::LazyLock;

use super::{
    access, cluster, groups, http, kafka_4_4, log, metrics, millrace, network, quotas, replication,
    security, tiered, transactions,
};
use crate::key::Key;

const TABLES: &[&[Key]] = &[
    cluster::KEYS,
    network::KEYS,
    log::KEYS,
    replication::KEYS,
    groups::KEYS,
    transactions::KEYS,
    security::KEYS,
    metrics::KEYS,
    quotas::KEYS,
    tiered::KEYS,
    kafka_4_4::KEYS,
    access::KEYS,
    millrace::KEYS,
    super::balancer::KEYS,
    http::KEYS,
];

/// All broker keys, Kafka's first.
pub fn broker_keys() -> impl Iterator<Item = &'static Key> {
    TABLES.iter().copied().flatten()
}

/// Looks up a key by exact name; listener prefixes are not stripped.
pub fn broker_key(name: &str) -> Option<&'static Key> {
    static BY_NAME: LazyLock<Vec<&Key>> = LazyLock::new(|| {
        let mut keys: Vec<&Key> = broker_keys().collect();
        keys.sort_by_key(|key| key.name);
        keys
    });
    let at = BY_NAME.binary_search_by_key(&name, |key| key.name).ok()?;
    Some(BY_NAME[at])
}
