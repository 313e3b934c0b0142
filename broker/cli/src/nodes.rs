//! `millrace cluster nodes`: lists the nodes with their state, quorum role and replica counts.

use crate::command::{Connect, Output};
use crate::output::{json, note, table};
use anyhow::Result;
use client::{ErrorCode, Health, Leadership};
use serde_json::{Value, json};

struct Row {
    id: i32,
    /// Unknown without a majority of the voters, because no controller fences nodes then.
    alive: Option<bool>,
    /// Whether the node is a metadata voter; unknown without a majority of the voters.
    votes: Option<bool>,
    is_in_maintenance: bool,
    leads: usize,
    replicas: usize,
    address: Option<String>,
    rack: Option<String>,
}

impl Row {
    fn state(&self) -> &'static str {
        match self.alive {
            Some(true) => "alive",
            Some(false) => "away",
            None => "unknown",
        }
    }
}

pub fn run(connect: &Connect) -> Result<()> {
    let mut client = connect.client()?;
    Health::of(&mut client).use_current_node()?;
    let mut registered = client.registered_nodes()?;
    let voters = match client.voters() {
        Err(error) if error.code() == Some(ErrorCode::NotLeaderOrFollower) => {
            note(
                "millrace: no majority of the metadata voters responds; start those that are down",
            );
            None
        }
        voters => Some(voters?),
    };
    if voters.is_some() {
        registered.extend(client.dedicated_controllers()?);
    }
    let (live, assigned) = (client.live_nodes()?, client.assignments()?);
    let maintenance = Leadership::of(&mut client).overview()?.nodes_in_maintenance;
    let row = |id: i32| {
        let node = live.iter().find(|node| node.id == id);
        Row {
            id,
            alive: voters.is_some().then(|| registered.iter().any(|it| it.id == id && it.alive)),
            votes: voters.as_ref().map(|voters| voters.iter().any(|voter| voter.id == id)),
            is_in_maintenance: maintenance.contains(&id),
            leads: assigned
                .iter()
                .filter(|partition| partition.replicas.first() == Some(&id))
                .count(),
            replicas: assigned.iter().filter(|partition| partition.replicas.contains(&id)).count(),
            address: node.map(|node| node.address.clone()),
            rack: node.and_then(|node| node.rack.clone()),
        }
    };
    let mut ids: Vec<i32> = registered.iter().map(|node| node.id).collect();
    ids.extend(voters.iter().flatten().map(|voter| voter.id));
    ids.sort_unstable();
    ids.dedup();
    let rows: Vec<Row> = ids.into_iter().map(row).collect();
    if connect.output == Output::Json {
        let node = |row: &Row| {
            json!({
                "node": row.id,
                "alive": row.alive,
                "state": row.state(),
                "maintenance": row.is_in_maintenance,
                "votes": row.votes,
                "preferredLeader": row.leads,
                "replicas": row.replicas,
                "address": row.address,
                "rack": row.rack,
            })
        };
        return json(&Value::Array(rows.iter().map(node).collect()));
    }
    let columns =
        ["node", "state", "metadata", "preferred leader of", "replicas", "address", "rack"];
    let dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    let cells = |row: &Row| {
        vec![
            row.id.to_string(),
            format!("{}{}", row.state(), if row.is_in_maintenance { ",maintenance" } else { "" }),
            match row.votes {
                Some(true) => "votes".to_owned(),
                Some(false) => "follows".to_owned(),
                None => "-".to_owned(),
            },
            row.leads.to_string(),
            row.replicas.to_string(),
            dash(&row.address),
            dash(&row.rack),
        ]
    };
    table(&columns, rows.iter().map(cells))
}
