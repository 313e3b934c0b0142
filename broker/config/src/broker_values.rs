//! The text of every broker key, in Kafka's layers: per node, cluster-wide default, file, default.
//!
//! Every value was parsed and validated when it was stored, so the typed getters cannot fail for a
//! known key. The dynamic layers come from the metadata log.

use std::collections::BTreeMap;
use std::fmt;

use crate::broker_keys::broker_key;
use crate::error::ConfigError;
use crate::key::Key;
use crate::loader::Loader;
use crate::value::Value;
use crate::warning::Warning;

#[derive(Clone, Default, PartialEq, Eq)]
pub struct BrokerValues {
    pub(crate) file: BTreeMap<String, String>,
    /// The text as written, for the keys of the file whose values came from a config provider.
    pub(crate) placeholders: BTreeMap<String, String>,
    pub(crate) dynamic_default: BTreeMap<String, String>,
    pub(crate) dynamic_node: BTreeMap<String, String>,
    /// Defaults that follow from the memory budget or the tuning, in place of those of the tables.
    pub(crate) derived: BTreeMap<&'static str, String>,
}

/// Names only: values may be secrets.
impl fmt::Debug for BrokerValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.set_names()).finish()
    }
}

impl BrokerValues {
    /// Reads a `server.properties` with the default [`Loader`].
    pub fn from_properties(text: &str) -> Result<(BrokerValues, Vec<Warning>), ConfigError> {
        Loader::default().load_values(text)
    }

    /// Since 4.1 a new Kafka cluster holds this key in its cluster-wide dynamic layer (KIP-966),
    /// and tools show it there; it cannot be deleted.
    pub(crate) fn pin_min_insync_replicas(&mut self) {
        const NAME: &str = "min.insync.replicas";
        if !self.dynamic_default.contains_key(NAME) {
            let value = self.get(NAME).unwrap_or("1").to_owned();
            self.dynamic_default.insert(NAME.to_owned(), value);
        }
    }

    /// The effective value as text: from the highest layer that has the key, else the default.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.set_value(name).or_else(|| self.default_value(name))
    }

    /// The value that applies if no layer sets the key.
    pub(crate) fn default_value(&self, name: &str) -> Option<&str> {
        self.derived.get(name).map(String::as_str).or_else(|| broker_key(name)?.default)
    }

    /// The effective value, if any layer sets it.
    pub fn set_value(&self, name: &str) -> Option<&str> {
        let layers = [&self.dynamic_node, &self.dynamic_default, &self.file];
        layers.into_iter().find_map(|layer| layer.get(name)).map(String::as_str)
    }

    /// The placeholder as written in the file, if a config provider resolved the value of `name`.
    pub fn placeholder(&self, name: &str) -> Option<&str> {
        self.placeholders.get(name).map(String::as_str)
    }

    /// Names that any layer sets, including those that are not in the tables.
    pub(crate) fn set_names(&self) -> impl Iterator<Item = &str> {
        let layers = [&self.dynamic_node, &self.dynamic_default, &self.file];
        layers.into_iter().flat_map(BTreeMap::keys).map(String::as_str)
    }

    pub(crate) fn value(&self, name: &str) -> Option<Value> {
        let key = broker_key(name).unwrap_or_else(|| panic!("no broker key is named {name}"));
        let parsed = |text| {
            Value::parse_type(key, text)
                .unwrap_or_else(|error| panic!("{name} was validated when it was stored: {error}"))
        };
        self.get(name).map(parsed)
    }

    pub(crate) fn integer(&self, name: &str) -> Option<i64> {
        match self.value(name) {
            Some(Value::Integer(value)) => Some(value),
            _ => None,
        }
    }

    /// `auto.leader.rebalance.enable`.
    pub fn prefers_leaders(&self) -> bool {
        self.boolean("auto.leader.rebalance.enable")
    }

    pub(crate) fn boolean(&self, name: &str) -> bool {
        self.value(name) == Some(Value::Boolean(true))
    }

    pub(crate) fn text(&self, name: &str) -> Option<String> {
        self.value(name).map(|value| value.to_text())
    }

    pub fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Some(Value::List(parts)) => parts,
            _ => Vec::new(),
        }
    }

    /// Replaces the dynamic layers with those from the metadata log. Values that do not parse
    /// (written by another release) are skipped, and their keys are returned.
    pub fn set_dynamic(
        &mut self,
        cluster: &BTreeMap<String, String>,
        node: &BTreeMap<String, String>,
    ) -> Vec<String> {
        let mut rejected = Vec::new();
        let mut keep = |layer: &BTreeMap<String, String>| {
            let valid = |name: &str, text: &str| {
                broker_key(name).is_none_or(|key| Value::parse(key, text).is_ok())
            };
            let (good, bad): (BTreeMap<_, _>, BTreeMap<_, _>) =
                layer.clone().into_iter().partition(|(name, text)| valid(name, text));
            rejected.extend(bad.into_keys());
            good
        };
        self.dynamic_default = keep(cluster);
        self.dynamic_node = keep(node);
        self.pin_min_insync_replicas();
        rejected
    }
}

/// The key that a name sets: itself, or what follows `listener.name.<listener>.[<mechanism>.]`.
pub fn key_without_prefix(name: &str) -> Option<&'static Key> {
    match name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')) {
        Some((_, rest)) => broker_key(rest).or_else(|| broker_key(rest.split_once('.')?.1)),
        None => broker_key(name),
    }
}
