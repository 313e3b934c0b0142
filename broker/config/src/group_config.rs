//! Overrides of one consumer, share or streams group, validated and altered as topics' are.

use std::collections::BTreeMap;

use crate::alter::{Alteration, apply};
use crate::broker_values::BrokerValues;
use crate::error::InvalidConfig;
use crate::group_keys::{broker_key_of_group, group_key};
use crate::rules;
use crate::value::Value;
use crate::warning::Warning;

/// A request is validated before it is proposed; stored overrides are never validated again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupOverrides(BTreeMap<String, String>);

impl GroupOverrides {
    /// The overrides in the metadata log.
    pub fn from_stored(map: BTreeMap<String, String>) -> GroupOverrides {
        GroupOverrides(map)
    }

    /// Validates the altered keys, also against the limits that `broker` sets for all groups.
    pub fn altered(
        &self,
        alterations: &[Alteration],
        broker: &BrokerValues,
    ) -> Result<GroupOverrides, InvalidConfig> {
        let altered = apply(&self.0, alterations, group_key)?;
        let is_altered = |name: &str| alterations.iter().any(|altered| altered.name == name);
        let (mut values, mut changed) = (broker.clone(), Vec::new());
        for (name, text) in &altered {
            let unknown = || InvalidConfig::UnknownGroupConfig { name: name.clone() };
            match group_key(name).ok_or_else(unknown).and_then(|key| Value::parse(key, text)) {
                Err(error) if is_altered(name) => return Err(error),
                Err(_) => continue,
                Ok(_) => {}
            }
            let Some(inherited) = broker_key_of_group(name) else { continue };
            values.dynamic_node.insert(inherited.to_owned(), text.clone());
            changed.extend(is_altered(name).then_some(inherited));
        }
        let mut violations = rules::check_group(&values).into_iter();
        match violations.find(|violation| violation.keys.iter().any(|key| changed.contains(key))) {
            Some(violation) => Err(violation.into()),
            None => Ok(GroupOverrides(altered)),
        }
    }

    /// Warnings about the overrides that are new or changed since `before`.
    pub fn warnings(&self, before: &GroupOverrides) -> Vec<Warning> {
        let changed = self.0.iter().filter(|(name, text)| before.get(name) != Some(text));
        changed.filter_map(|(name, text)| Warning::for_override(group_key(name)?, text)).collect()
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub fn as_map(&self) -> &BTreeMap<String, String> {
        &self.0
    }
}

/// The effective values of one group, by key name.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupConfig(BTreeMap<&'static str, Value>);

impl GroupConfig {
    pub fn resolve(overrides: &GroupOverrides, broker: &BrokerValues) -> GroupConfig {
        let value = |key: &'static crate::key::Key| {
            let inherited = broker_key_of_group(key.name).and_then(|name| broker.get(name));
            let text = overrides.get(key.name).or(inherited).or(key.default)?;
            Some((key.name, Value::parse(key, text).ok()?))
        };
        GroupConfig(crate::group_keys::group_keys().filter_map(value).collect())
    }

    /// A number; `None` if the name is not that of a numeric group key.
    pub fn integer(&self, name: &str) -> Option<i64> {
        match self.0.get(name) {
            Some(Value::Integer(value)) => Some(*value),
            _ => None,
        }
    }

    pub fn text(&self, name: &str) -> Option<String> {
        self.0.get(name).map(Value::to_text)
    }
}
