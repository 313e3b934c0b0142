//! A node's health report, and the choice of a node to believe.

use crate::output::note;
use client::{Client, ClientError, Freshness, Health};
use controller::health::Report;

/// The report of the client's node; empty if the broker has none.
pub fn fetch_health(client: &mut Client) -> Result<Report, ClientError> {
    let json = Health::of(client).report()?.unwrap_or_default();
    Ok(serde_json::from_slice(&json).unwrap_or_default())
}

/// Moves the client to a node whose view is current. If it finds none, says so and returns false.
pub fn use_current_node(client: &mut Client) -> Result<bool, ClientError> {
    let reason = match Health::of(client).use_current_node()? {
        Freshness::Current => return Ok(true),
        Freshness::LeadersInDoubt => "hears from all partition leaders",
        Freshness::NoMetadataLeader => "knows a metadata leader",
    };
    note(&format!("millrace: this may be stale: no node that responds {reason}"));
    Ok(false)
}
