//! What the nodes themselves report about the cluster, and the choice of a node to believe.

use crate::output::note;
use client::{Client, ClientError, Freshness, Health};
use serde_json::Value;

/// One finding of `millrace cluster health`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// A stable name for scripts.
    pub kind: String,
    pub message: String,
    /// The nodes, partitions or replicas concerned.
    pub affected: Vec<String>,
}

/// The report of `broker/cluster/src/health/report.rs`; empty if the broker has none.
#[derive(Debug, Default)]
pub struct HealthReport {
    pub problems: Vec<Problem>,
    pub warnings: Vec<Problem>,
    pub stale_nodes: Vec<i32>,
    pub voters_intended: usize,
    pub voter_candidates: Vec<i32>,
}

impl HealthReport {
    pub fn fetch(client: &mut Client) -> Result<HealthReport, ClientError> {
        let json = Health::of(client).report()?.unwrap_or_default();
        let report: Value = serde_json::from_slice(&json).unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let id = |value: &Value| value.as_i64()?.try_into().ok();
        let problem = |it: &Value| Problem {
            kind: text(&it["kind"]),
            message: text(&it["message"]),
            affected: items(&it["affected"]).map(text).collect(),
        };
        Ok(HealthReport {
            problems: items(&report["problems"]).map(problem).collect(),
            warnings: items(&report["warnings"]).map(problem).collect(),
            stale_nodes: items(&report["stale_nodes"]).filter_map(id).collect(),
            voters_intended: report["voters_intended"].as_u64().unwrap_or_default() as usize,
            voter_candidates: items(&report["voter_candidates"]).filter_map(id).collect(),
        })
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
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
