//! Decides which configs a mirror topic takes from its source. Pure.

use std::collections::{BTreeMap, BTreeSet};

use config::{BrokerValues, TopicOverrides};
use metadata::{ConfigChange, FormatVersion, Image};

use crate::source::SourceConfig;

/// Keys that describe a cluster's hardware and services, which each side sets for itself.
const LOCAL_PREFIXES: [&str; 8] = [
    "min.insync.replicas",
    "unclean.leader.",
    "leader.replication.",
    "follower.replication.",
    "remote.",
    "local.retention.",
    "millrace.",
    "confluent.",
];
/// Keys that decide which records a topic keeps or accepts. They are copied even if the source
/// inherits them from its broker, or this cluster's defaults would delete what the source retains.
const EFFECTIVE_KEYS: [&str; 9] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "max.decompressed.message.bytes",
    "max.message.bytes",
    "message.timestamp.type",
];

/// Synced despite its prefix, or a promoted mirror would no longer fence its writers.
const CONDITION_KEY: &str = "millrace.conditional.append";

pub(crate) fn is_synced(key: &str) -> bool {
    let is_local = key != CONDITION_KEY && LOCAL_PREFIXES.iter().any(|it| key.starts_with(it));
    config::topic_key(key).is_some() && !is_local
}

/// Turns the configs of source topics into overrides.
#[derive(Default)]
pub(crate) struct ConfigRules {
    /// Whether the finalized format version has [`CONDITION_KEY`].
    stores_conditions: bool,
    /// What a topic of this cluster inherits.
    inherited: BTreeMap<String, String>,
    /// A key without effect gets one notice, or its topics would displace all other notices.
    reported: BTreeSet<String>,
}

impl ConfigRules {
    pub(crate) fn of(image: &Image) -> ConfigRules {
        let stores_conditions = image.format_version() >= FormatVersion::V14;
        ConfigRules { stores_conditions, ..ConfigRules::new(image.defaults()) }
    }

    fn new(defaults: &BrokerValues) -> ConfigRules {
        let entries = TopicOverrides::default().describe(defaults).into_iter();
        let inherited = entries.filter_map(|it| Some((it.name, it.value?))).collect();
        ConfigRules { inherited, ..ConfigRules::default() }
    }

    /// The synced overrides of a mirror. `notices` gets the values that this cluster rejects, or
    /// stores without honoring them.
    pub(crate) fn overrides(
        &mut self,
        topic: &str,
        source: &[SourceConfig],
        notices: &mut Vec<String>,
    ) -> BTreeMap<String, String> {
        let mut overrides = BTreeMap::new();
        for SourceConfig { key, value, is_override } in
            source.iter().filter(|it| is_synced(&it.key))
        {
            let inherited = self.inherited.get(key).map(String::as_str);
            let inherited = inherited.or_else(|| config::topic_key(key)?.default);
            let differs = EFFECTIVE_KEYS.contains(&&**key) && inherited != Some(value);
            if *is_override || differs {
                match TopicOverrides::from_request([(&**key, Some(&**value))]) {
                    Ok(valid) => {
                        let mut warnings = valid.warnings(&TopicOverrides::default());
                        warnings.retain(|_| self.reported.insert(key.clone()));
                        notices.extend(warnings.iter().map(|it| format!("topic {topic}: {it}")));
                        overrides.insert(key.clone(), value.clone());
                    }
                    Err(_) => notices
                        .push(format!("topic {topic}: {key} has a value that is invalid here")),
                }
            }
        }
        if !self.stores_conditions && overrides.remove(CONDITION_KEY).is_some() {
            notices.push(format!("topic {topic}: {CONDITION_KEY} needs format version 14 here"));
        }
        overrides
    }
}

/// The changes that give a topic the `wanted` overrides, and leave its local ones.
pub(crate) fn changes(
    now: &TopicOverrides,
    wanted: &BTreeMap<String, String>,
) -> Vec<ConfigChange> {
    let removed = now.iter().filter(|(key, _)| is_synced(key) && !wanted.contains_key(*key));
    let removed = removed.map(|(key, _)| ConfigChange { key: key.to_owned(), value: None });
    let set = wanted.iter().filter(|(key, value)| now.get(key) != Some(value));
    let set = set.map(|(key, value)| ConfigChange { key: key.clone(), value: Some(value.clone()) });
    removed.chain(set).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
    }

    #[test]
    fn the_append_condition_is_copied_once_the_format_has_it_and_reported_until_then() {
        let (key, value) = (CONDITION_KEY.into(), "required".into());
        let source = [SourceConfig { key, value, is_override: true }];
        for (stores_conditions, expected) in [(false, (0, 1)), (true, (1, 0))] {
            let mut rules = ConfigRules { stores_conditions, ..ConfigRules::default() };
            let mut notices = Vec::new();
            assert_eq!(
                (rules.overrides("t", &source, &mut notices).len(), notices.len()),
                expected
            );
        }
    }

    /// A link stores these keys without checking the finalized version, which may be its own.
    #[test]
    fn no_other_synced_key_needs_a_later_format_than_links_do() {
        for key in
            config::topic_keys().filter(|key| is_synced(key.name) && key.name != CONDITION_KEY)
        {
            let needed = FormatVersion::from(key.format_if_true.unwrap_or(key.format));
            assert!(needed <= FormatVersion::V5, "{} needs format {needed}", key.name);
        }
    }

    #[test]
    fn an_inherited_limit_is_copied_and_a_config_without_effect_is_reported() {
        let mut rules = ConfigRules::new(&BrokerValues::default());
        for (key, value, is_override, copied, reported) in [
            ("max.decompressed.message.bytes", "2147483639", false, 0, 0),
            ("max.decompressed.message.bytes", "1000", false, 1, 0),
            ("flush.messages", "1", true, 1, 1),
            ("flush.messages", "2", true, 1, 0),
        ] {
            let source = [SourceConfig { key: key.into(), value: value.into(), is_override }];
            let mut notices = Vec::new();
            let overrides = rules.overrides("t", &source, &mut notices);
            assert_eq!((overrides.len(), notices.len()), (copied, reported), "{key}={value}");
        }
    }

    #[test]
    fn overrides_and_inherited_retention_are_copied_but_local_keys_are_not() {
        let source = [
            ("retention.ms", "-1", false),
            ("cleanup.policy", "delete", false),
            ("segment.ms", "5", false),
            ("compression.type", "zstd", true),
            ("min.insync.replicas", "3", true),
            ("vendor.key", "1", true),
            ("segment.bytes", "14", true),
        ];
        let source = source.map(|(key, value, is_override)| SourceConfig {
            key: key.into(),
            value: value.into(),
            is_override,
        });
        let inherited = map(&[("retention.ms", "604800000"), ("cleanup.policy", "delete")]);
        let mut notices = Vec::new();
        let wanted = ConfigRules { inherited, ..ConfigRules::default() }.overrides(
            "t",
            &source,
            &mut notices,
        );
        assert_eq!(wanted, map(&[("compression.type", "zstd"), ("retention.ms", "-1")]));
        assert_eq!(notices, ["topic t: segment.bytes has a value that is invalid here"]);

        let now = map(&[("retention.ms", "-1"), ("segment.ms", "9"), ("min.insync.replicas", "2")]);
        let changes = changes(&TopicOverrides::from_stored(now), &wanted);
        let changes: Vec<_> = changes.iter().map(|it| (&*it.key, it.value.as_deref())).collect();
        assert_eq!(changes, [("segment.ms", None), ("compression.type", Some("zstd"))]);
    }
}
