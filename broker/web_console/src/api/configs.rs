//! The configs of the nodes, and the dynamic defaults of the cluster.

use std::collections::BTreeMap;

use client::{ConfigEntry, ConfigResource, Configs};
use config::{DynamicScope, Key, Meaning};
use security::{Operation, Resource};
use serde::Serialize;
use serde_json::{Value, json};

use super::nodes::Nodes;
use crate::call::Call;
use crate::error::{ApiError, Result};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    name: String,
    value: Option<String>,
    source: &'static str,
    sensitive: bool,
    dynamic: bool,
    deletes_records: bool,
    no_effect: bool,
    doc: Option<String>,
}

impl Row {
    fn of_entry(entry: ConfigEntry) -> Row {
        // A key of any type may hold a secret, such as a URL with a login.
        let sensitive = entry.is_sensitive || entry.value.as_deref().is_some_and(cli::looks_secret);
        Row {
            value: entry.value.filter(|_| !sensitive),
            source: entry.source,
            sensitive,
            dynamic: !entry.is_read_only,
            deletes_records: cli::can_delete_records(&entry.name),
            no_effect: config::key_without_prefix(&entry.name).is_some_and(has_no_effect),
            doc: config::key_without_prefix(&entry.name).map(doc),
            name: entry.name,
        }
    }

    fn of_default(key: &Key) -> Row {
        Row {
            name: key.name.to_owned(),
            value: key.default.filter(|_| !key.is_sensitive()).map(str::to_owned),
            source: "default",
            sensitive: key.is_sensitive(),
            dynamic: key.dynamic,
            deletes_records: cli::can_delete_records(key.name),
            no_effect: has_no_effect(key),
            doc: Some(doc(key)),
        }
    }
}

pub fn has_no_effect(key: &Key) -> bool {
    matches!(key.meaning, Meaning::NoEffect(_))
}

/// The description of a topic or broker key.
pub fn doc(key: &Key) -> String {
    match key.meaning {
        Meaning::NoEffect(reason) => format!("No effect: {reason}"),
        Meaning::Applied | Meaning::Rejected(_) => key.doc.to_owned(),
    }
}

/// The defaults that are stored for the cluster, and the other keys that could have one.
pub fn of_cluster(call: &Call<'_>) -> Result<Value> {
    let mut client = call.client()?;
    let stored = Configs::of(&mut client).describe(&ConfigResource::BrokerDefaults)?;
    let keys =
        config::broker_keys().filter(|key| !key.internal && DynamicScope::Cluster.accepts(key));
    let rows = keys.map(Row::of_default).chain(stored.into_iter().map(Row::of_entry));
    let rows: BTreeMap<String, Row> = rows.map(|row| (row.name.clone(), row)).collect();
    let nodes = Nodes::find(call, &mut client)?.all.into_iter();
    let nodes: Value = nodes.map(|(id, online)| json!({ "id": id, "online": online })).collect();
    Ok(json!({ "nodes": nodes, "configs": Vec::from_iter(rows.into_values()) }))
}

pub fn of_node(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?;
    let mut client = call.client()?;
    let node = Nodes::find(call, &mut client)?.named(call)?;
    let entries = Configs::of(&mut client).describe(&ConfigResource::Broker(node))?;
    Ok(json!(Vec::from_iter(entries.into_iter().map(Row::of_entry))))
}

/// The body's new values with their units converted, and `None` for each key to reset.
pub fn changes(call: &Call<'_>) -> Result<Vec<(String, Option<String>)>> {
    let (mut set, mut changes) = (Vec::new(), Vec::new());
    for (name, value) in call.body::<BTreeMap<String, Option<String>>>()? {
        match value {
            Some(value) => set.push((name, value)),
            None => changes.push((name, None)),
        }
    }
    cli::convert_configs(&mut set).map_err(ApiError::invalid)?;
    changes.extend(set.into_iter().map(|(name, value)| (name, Some(value))));
    Ok(changes)
}

/// Changes the node that the path names, or else the cluster's defaults.
pub fn alter(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::AlterConfigs, Resource::CLUSTER)?;
    let changes = changes(call)?;
    // As in Kafka, a node stores any key, so a mistake would go unnoticed.
    let mut set = changes.iter().filter(|(_, value)| value.is_some());
    if let Some((name, _)) = set.find(|(name, _)| config::key_without_prefix(name).is_none()) {
        return Err(ApiError::Invalid(format!("there is no broker key {name:.200}")));
    }
    let mut client = call.client()?;
    let resource = match call.parameters.is_empty() {
        true => ConfigResource::BrokerDefaults,
        false => ConfigResource::Broker(Nodes::find(call, &mut client)?.named(call)?),
    };
    Configs::of(&mut client).alter(&resource, &changes, false)?;
    Ok(json!({}))
}
