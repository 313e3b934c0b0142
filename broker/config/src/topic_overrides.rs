//! A topic's overrides: validated text by key, as stored in the metadata log.
//!
//! A request is validated before it is proposed. Stored overrides are never validated again:
//! another release may have accepted them. Source: `LogConfig.validate`,
//! `ControllerConfigurationValidator`.

use std::collections::BTreeMap;

use crate::alter::{Alteration, apply};
use crate::broker_values::BrokerValues;
use crate::error::InvalidConfig;
use crate::topic_keys::topic_key;
use crate::value::Value;
use crate::warning::Warning;

const LAG_MIN: &str = "min.compaction.lag.ms";
const LAG_MAX: &str = "max.compaction.lag.ms";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicOverrides(BTreeMap<String, String>);

impl TopicOverrides {
    /// Validates the configs of CreateTopics or the legacy AlterConfigs. For a duplicate key the
    /// last value wins; a null value is an error.
    pub fn from_request<'a>(
        pairs: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<TopicOverrides, InvalidConfig> {
        let mut map = BTreeMap::new();
        let mut null = Vec::new();
        for (name, value) in pairs {
            match value {
                Some(value) => drop(map.insert(name.to_owned(), value.to_owned())),
                None => null.push(name.to_owned()),
            }
        }
        if !null.is_empty() {
            return Err(InvalidConfig::NullTopicConfig { names: null });
        }
        let overrides = TopicOverrides(map);
        overrides.validate(|_| true)?;
        Ok(overrides)
    }

    /// The overrides of a metadata record. A key or value that this release does not know is kept
    /// and has no effect.
    pub fn from_stored(map: BTreeMap<String, String>) -> TopicOverrides {
        TopicOverrides(map)
    }

    /// These overrides, with `disk` in place of the broker's default durability.
    pub fn synced_by_default(&self) -> TopicOverrides {
        let mut map = self.0.clone();
        map.entry("millrace.durability".to_owned()).or_insert_with(|| "disk".to_owned());
        TopicOverrides(map)
    }

    /// IncrementalAlterConfigs: all alterations or an error. Only the altered keys are validated.
    pub fn altered(&self, alterations: &[Alteration]) -> Result<TopicOverrides, InvalidConfig> {
        let altered = TopicOverrides(apply(&self.0, alterations, topic_key)?);
        altered.validate(|name| alterations.iter().any(|altered| altered.name == name))?;
        Ok(altered)
    }

    /// Checks the rules across keys with the values that the topic inherits from `broker`.
    pub fn check_inherited(&self, broker: &BrokerValues) -> Result<(), InvalidConfig> {
        self.check_tiering(broker)?;
        match (self.integer(LAG_MIN), self.integer(LAG_MAX)) {
            (None, None) => Ok(()),
            (min, max) => check_lags(
                min.or_else(|| broker.integer("log.cleaner.min.compaction.lag.ms")),
                max.or_else(|| broker.integer("log.cleaner.max.compaction.lag.ms")),
            ),
        }
    }

    /// Warnings about the overrides that are new or changed since `before`.
    pub fn warnings(&self, before: &TopicOverrides) -> Vec<Warning> {
        let changed = self.iter().filter(|(name, text)| before.get(name) != Some(text));
        changed.filter_map(|(name, text)| Warning::for_override(topic_key(name)?, text)).collect()
    }

    fn validate(&self, is_new: impl Fn(&str) -> bool) -> Result<(), InvalidConfig> {
        // Kafka checks all names before any value.
        let mut known = Vec::new();
        for (name, text) in self.iter().filter(|(name, _)| is_new(name)) {
            let unknown = || InvalidConfig::UnknownTopicConfig { name: name.to_owned() };
            known.push((topic_key(name).ok_or_else(unknown)?, text));
        }
        known.into_iter().try_for_each(|(key, text)| Value::parse(key, text).map(drop))?;
        if is_new(LAG_MIN) || is_new(LAG_MAX) {
            check_lags(self.integer(LAG_MIN), self.integer(LAG_MAX))?;
        }
        Ok(())
    }

    /// The override of a key, if there is one that this release can parse.
    pub(crate) fn value(&self, name: &str) -> Option<Value> {
        let text = self.get(name)?;
        Value::parse(topic_key(name)?, text).ok()
    }

    fn integer(&self, name: &str) -> Option<i64> {
        match self.value(name)? {
            Value::Integer(value) => Some(value),
            _ => None,
        }
    }

    /// The text as it was given.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub fn as_map(&self) -> &BTreeMap<String, String> {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn check_lags(min: Option<i64>, max: Option<i64>) -> Result<(), InvalidConfig> {
    match (min, max) {
        (Some(min), Some(max)) if min > max => Err(InvalidConfig::Rule(format!(
            "conflict topic config setting {LAG_MIN} ({min}) > {LAG_MAX} ({max})"
        ))),
        _ => Ok(()),
    }
}
