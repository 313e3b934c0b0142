//! Overrides of one consumer, share or streams group, validated and altered as topics' are.

use std::collections::BTreeMap;

use crate::alter::{Alteration, apply};
use crate::broker_values::BrokerValues;
use crate::error::InvalidConfig;
use crate::group_keys::{broker_key_of_group, group_key};
use crate::rules;
use crate::share_config::{DEAD_LETTER_TOPIC, ShareGroupConfig};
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
        if let Some(mut violation) =
            violations.find(|it| it.keys.iter().any(|key| changed.contains(key)))
        {
            for name in altered.keys() {
                if let Some(inherited) = broker_key_of_group(name) {
                    violation.rename(inherited, name);
                }
            }
            return Err(violation.into());
        }
        let altered = GroupOverrides(altered);
        if is_altered(DEAD_LETTER_TOPIC)
            && let Some(config) = ShareGroupConfig::resolve(&altered, broker).dead_letters
            && let Some(problem) = config.topic_name_problem()
        {
            let (name, reason) = (DEAD_LETTER_TOPIC.to_owned(), format!("the topic {problem}"));
            return Err(InvalidConfig::Value { name, value: config.topic, reason });
        }
        Ok(altered)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alter::AlterOp;

    fn set(stored: &GroupOverrides, broker: &str, name: &str, value: &str) -> Result<(), String> {
        let (broker, _) = BrokerValues::from_properties(&format!("node.id=1\n{broker}")).unwrap();
        let change = Alteration { name: name.into(), op: AlterOp::Set, value: Some(value.into()) };
        stored.altered(&[change], &broker).map(drop).map_err(|error| error.to_string())
    }

    #[test]
    fn an_error_names_the_key_of_the_group() {
        let error = set(&GroupOverrides::default(), "", "consumer.session.timeout.ms", "1");
        let expected = "consumer.session.timeout.ms=1 must be greater than or equal to \
                        group.consumer.min.session.timeout.ms=45000";
        assert_eq!(error.unwrap_err(), expected);
    }

    #[test]
    fn unusable_dead_letter_topic_names_are_rejected() {
        let check = |broker, name| set(&GroupOverrides::default(), broker, DEAD_LETTER_TOPIC, name);
        let (no_prefix, long) = ("errors.deadletterqueue.topic.name.prefix=", "a".repeat(250));
        for (broker, name) in [("", "dlq.a"), ("", ""), (no_prefix, "jobs")] {
            assert_eq!(check(broker, name), Ok(()), "{name}");
        }
        assert!(check("", "jobs").unwrap_err().contains("topic.name.prefix=dlq."));
        for name in ["dlq.a b/", "__consumer_offsets", "..", &long] {
            assert!(check(no_prefix, name).unwrap_err().contains("the topic has"), "{name}");
        }
    }

    #[test]
    fn a_stored_dead_letter_topic_name_does_not_block_other_changes() {
        let stored = GroupOverrides::from_stored([(DEAD_LETTER_TOPIC.into(), "__x".into())].into());
        assert_eq!(set(&stored, "", "share.delivery.count.limit", "3"), Ok(()));
    }
}
