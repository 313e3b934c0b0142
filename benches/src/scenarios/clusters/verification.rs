//! Verifies that the current leaders' logs contain every acknowledged record.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::Result;

use super::writers::Acknowledged;
use crate::wire::scan;

/// Counts the acknowledged records that are missing.
pub fn count_lost(node: SocketAddr, topic: &str, acknowledged: &Acknowledged) -> Result<u64> {
    let mut missing = BTreeSet::new();
    for (partition, numbers) in acknowledged {
        missing.extend(numbers.iter().map(|number| (*partition, *number)));
    }
    scan(node, topic, acknowledged.keys().copied(), |record| {
        if let Some(number) = record.value.and_then(<[u8]>::first_chunk) {
            missing.remove(&(record.partition.partition, u64::from_be_bytes(*number)));
        }
    })?;
    Ok(missing.len() as u64)
}
