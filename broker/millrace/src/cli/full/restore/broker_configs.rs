//! The broker configs of a lost cluster: adds the dynamic ones, and compares those of its file.
//!
//! Invariant: every config gets its former value, or a warning names it. The plan is exact, because
//! the configs of the restored topics are derived from it.

use std::collections::BTreeMap;

use client::{Client, ClientError, ConfigEntry, ConfigResource, Configs};
use config::{BrokerValues, Value};
use importer::Inventory;
use remote_log::NodeCatalog;

use super::target::{TargetNode, Values};

/// Every cluster describes this key as a dynamic config, whether or not it was set (KIP-966).
const ALWAYS_DYNAMIC: &str = "min.insync.replicas";
/// `cluster init` gives each cluster's nodes a principal of their own.
const NODE_PRINCIPAL: &str = "User:CN=millrace-node-";

/// Dynamic configs by node; `None` has those of the cluster.
#[derive(Default)]
pub(super) struct BrokerConfigs(pub BTreeMap<Option<i32>, Values>);

impl BrokerConfigs {
    /// Those that the cluster lacks and accepts. It keeps what its operator has set.
    pub fn plan(
        &self,
        cluster: &mut Client,
        has_other_topics: bool,
        warnings: &mut Vec<String>,
    ) -> Result<BrokerConfigs, ClientError> {
        if !self.0.is_empty() {
            cluster.wait_for_format_version()?;
        }
        let (live, mut planned) = (cluster.live_nodes()?, BrokerConfigs::default());
        for (&node, configs) in &self.0 {
            if let Some(id) = node.filter(|id| live.iter().all(|it| it.id != *id)) {
                warnings.push(format!(
                    "not restored: the configs of node {id}, which is down or unknown: {}",
                    listed(configs)
                ));
                continue;
            }
            let (mut cluster, resource) = (Configs::of(cluster), resource(node));
            let source = if node.is_some() { "node" } else { "cluster" };
            let mut existing = cluster.describe(&resource)?;
            existing.retain(|it| it.source == source);
            if let Some(any) = live.first().filter(|_| node.is_none()) {
                let unset = cluster.static_value(any.id, ALWAYS_DYNAMIC)?;
                existing.retain(|it| it.name != ALWAYS_DYNAMIC || it.value != unset);
            }
            let mut added = Values::new();
            for (key, value) in configs {
                let reason = match existing.iter().find(|it| it.name == *key) {
                    Some(ConfigEntry { value: Some(own), .. }) if is_same(key, own, value) => {
                        continue;
                    }
                    Some(ConfigEntry { value: Some(own), .. }) => format!("{resource} has {own}"),
                    Some(_) => format!("{resource} has a value of its own"),
                    // A default such as log.retention.ms would delete the records of those topics.
                    None if has_other_topics && key.starts_with("log.") => {
                        "the cluster has other topics".to_owned()
                    }
                    None => {
                        added.insert(key.clone(), value.clone());
                        continue;
                    }
                };
                warnings.push(format!("not restored: {}, because {reason}", shown(key, value)));
            }
            planned.0.insert(node, accepted(&mut cluster, &resource, added, warnings)?);
        }
        Ok(planned)
    }

    pub fn apply(&self, cluster: &mut Client) -> Result<(), ClientError> {
        let mut changed = self.0.iter().filter(|(_, configs)| !configs.is_empty());
        changed.try_for_each(|(node, configs)| {
            Configs::of(cluster).alter(&resource(*node), &changes(configs), false)
        })
    }

    /// The effective values of a node once these configs are added.
    pub fn values_of(&self, node: &TargetNode) -> BrokerValues {
        let (none, layers) = (Values::new(), &self.0);
        node.values_with(
            layers.get(&None).unwrap_or(&none),
            layers.get(&Some(node.id)).unwrap_or(&none),
        )
    }

    /// Reports where the lost cluster's file, unless these configs overrode it, differs from `nodes`
    /// with the `planned` configs. A restore cannot change files.
    pub fn compare_files(
        &self,
        lost: &NodeCatalog,
        nodes: &[TargetNode],
        planned: &BrokerConfigs,
        report: &mut Inventory,
    ) {
        let mut former = Values::from_iter(lost.file.clone());
        let is_dynamic = |key: &String| self.0.get(&None).is_some_and(|it| it.contains_key(key));
        former.retain(|key, _| !is_dynamic(key));
        let (mut lacking, mut added) = (Values::new(), Values::new());
        for node in nodes {
            let values = planned.values_of(node);
            for (key, value) in &former {
                let own = values.get(key);
                if !own.is_some_and(|own| is_same(key, own, value)) {
                    lacking
                        .insert(key.clone(), format!("{value} (now {})", own.unwrap_or("unset")));
                }
            }
            let is_added = |it: &&ConfigEntry| {
                it.source == "file"
                    && config::is_portable_key(&it.name)
                    && !former.contains_key(&it.name)
                    && !is_dynamic(&it.name)
            };
            let entries = node.configs.iter().filter(is_added);
            added.extend(entries.filter_map(|it| Some((it.name.clone(), it.value.clone()?))));
        }
        if !lacking.is_empty() {
            let line = format!("the lost cluster's server.properties had {}", listed(&lacking));
            report.warnings.push(line);
        }
        if !added.is_empty() {
            let line = format!("only this cluster's server.properties has {}", listed(&added));
            report.notes.push(line);
        }
    }
}

/// Some keys are valid only together, and one that is rejected must not cost the others.
fn accepted(
    cluster: &mut Configs<'_>,
    resource: &ConfigResource,
    configs: Values,
    warnings: &mut Vec<String>,
) -> Result<Values, ClientError> {
    if configs.is_empty() || cluster.alter(resource, &changes(&configs), true).is_ok() {
        return Ok(configs);
    }
    let mut valid = Values::new();
    for (key, value) in configs {
        valid.insert(key.clone(), value.clone());
        match cluster.alter(resource, &changes(&valid), true) {
            Ok(()) => {}
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => {
                warnings.push(format!("not restored: {}: {error}", shown(&key, &value)));
                valid.remove(&key);
            }
        }
    }
    Ok(valid)
}

fn resource(node: Option<i32>) -> ConfigResource {
    node.map_or(ConfigResource::BrokerDefaults, ConfigResource::Broker)
}

fn changes(configs: &Values) -> Vec<(String, Option<String>)> {
    configs.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect()
}

/// Compares values, not their spelling.
fn is_same(key: &str, one: &str, other: &str) -> bool {
    let normal = |text: &str| {
        if key == "super.users" {
            let users = text.split(';').map(str::trim).filter(|it| !it.starts_with(NODE_PRINCIPAL));
            let mut users = Vec::from_iter(users);
            users.sort_unstable();
            return users.join(";");
        }
        let parsed = config::key_without_prefix(key).and_then(|key| Value::parse(key, text).ok());
        parsed.map_or_else(|| text.to_owned(), |value| value.to_text())
    };
    normal(one) == normal(other)
}

/// A key that this release does not know may be a plug-in's password.
fn shown(key: &str, value: &str) -> String {
    match config::key_without_prefix(key).is_some_and(|it| !it.is_sensitive()) {
        true => format!("{key}={value}"),
        false => key.to_owned(),
    }
}

/// The configs, without the values of secrets.
pub(super) fn listed(configs: &Values) -> String {
    Vec::from_iter(configs.iter().map(|(key, value)| shown(key, value))).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spelling_or_the_principal_of_the_nodes_is_no_difference() {
        assert!(is_same("auto.create.topics.enable", "FALSE", "false"));
        let users = |others: &str, node: &str| format!("{others};{NODE_PRINCIPAL}{node}");
        assert!(is_same("super.users", &users("User:a;User:b", "x"), &users("User:b;User:a", "y")));
        assert!(!is_same("super.users", &users("User:a;User:b", "x"), &users("User:a", "x")));
    }
}
