//! `millrace cluster info`: the identity and the size of a cluster.

use std::collections::BTreeSet;

use anyhow::Result;
use client::{ErrorCode, Leadership};
use serde_json::json;

use crate::command::{Connect, Output};
use crate::health_report::use_current_node;
use crate::output::{json, list, number_or_dash, table};

pub fn run(connect: &Connect) -> Result<()> {
    let mut client = connect.client()?;
    use_current_node(&mut client)?;
    let (id, overview) = (client.cluster_id()?, Leadership::of(&mut client).overview()?);
    // Unknown without a majority of the voters.
    let voters: Option<Vec<i32>> = match client.voters() {
        Err(error) if error.code() == Some(ErrorCode::NotLeaderOrFollower) => None,
        voters => Some(voters?.iter().map(|voter| voter.id).collect()),
    };
    let reassigning = voters.is_some().then(|| client.reassignments()).transpose()?;
    let reassigning = reassigning.map(|all| all.len() as i64);
    let registered = client.registered_nodes()?;
    let brokers: Vec<i32> = registered.iter().map(|node| node.id).collect();
    let fenced: Vec<i32> = registered.iter().filter(|it| !it.alive).map(|it| it.id).collect();
    let racks: BTreeSet<String> =
        client.live_nodes()?.into_iter().filter_map(|it| it.rack).collect();
    let partitions = client.assignments()?;
    let topics = partitions.chunk_by(|one, next| one.topic == next.topic).count();
    if connect.output == Output::Json {
        return json(&json!({
            "cluster_id": id,
            "format_version": overview.format_version,
            "metadata_leader": overview.metadata_leader,
            "voters": voters,
            "brokers": brokers,
            "fenced": fenced,
            "maintenance": overview.nodes_in_maintenance,
            "racks": racks,
            "topics": topics,
            "partitions": partitions.len(),
            "reassigning": reassigning,
        }));
    }
    let rows = [
        ("cluster id", id.unwrap_or_default()),
        ("format version", number_or_dash(overview.format_version.map(i64::from))),
        ("metadata leader", number_or_dash(overview.metadata_leader.map(i64::from))),
        ("metadata voters", list(&voters.unwrap_or_default())),
        ("brokers", list(&brokers)),
        ("fenced", list(&fenced)),
        ("in maintenance", list(&overview.nodes_in_maintenance)),
        ("racks", Vec::from_iter(racks).join(",")),
        ("topics", topics.to_string()),
        ("partitions", partitions.len().to_string()),
        ("being reassigned", number_or_dash(reassigning)),
    ];
    let row = |(name, value): (&str, String)| {
        vec![name.to_owned(), if value.is_empty() { "-".to_owned() } else { value }]
    };
    table(&["property", "value"], rows.map(row))
}
