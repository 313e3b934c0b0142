//! Decides which configs an imported topic gets.

use std::collections::BTreeMap;

use config::{BrokerValues, TopicOverrides};

/// The keys that decide which records a topic keeps and accepts. Where the source's brokers changed
/// their defaults, topics get them as their own, because the target's brokers may not have them.
const INHERITED: [&str; 10] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.decompressed.message.bytes",
    "max.message.bytes",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// The values of [`INHERITED`] that these broker configs change.
pub(super) fn inherited(broker_configs: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let effective = |configs: &BTreeMap<String, String>| {
        let mut broker = BrokerValues::default();
        broker.set_dynamic(configs, &BTreeMap::new());
        let entries = TopicOverrides::default().describe(&broker).into_iter();
        let entries = entries.filter(|entry| INHERITED.contains(&entry.name.as_str()));
        entries.filter_map(|entry| Some((entry.name, entry.value?))).collect::<BTreeMap<_, _>>()
    };
    let (defaults, mut changed) = (effective(&BTreeMap::new()), effective(broker_configs));
    changed.retain(|key, value| defaults.get(key) != Some(&*value));
    changed
}

/// The configs to create a topic with. Those that cannot be kept or honored go to `warnings`.
pub(super) fn topic_configs(
    topic: &str,
    inherited: &BTreeMap<String, String>,
    own: BTreeMap<String, String>,
    warnings: &mut Vec<String>,
) -> BTreeMap<String, String> {
    let mut configs = inherited.clone();
    for (key, value) in own {
        let is_tiering = key.starts_with("remote.") || key.starts_with("local.retention.");
        if key == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true") {
            warnings.push(format!(
                "not imported: the records of topic {topic} that are only in remote storage, and its tiering configs"
            ));
        }
        // Throttles name the brokers of the source.
        if is_tiering || key.ends_with(".replication.throttled.replicas") {
            continue;
        }
        match TopicOverrides::from_request([(key.as_str(), Some(value.as_str()))]) {
            Ok(_) => drop(configs.insert(key, value)),
            Err(_) => warnings
                .push(format!("not imported: the unsupported config {key} of topic {topic}")),
        }
    }
    let ignored = TopicOverrides::from_stored(configs.clone()).warnings(&TopicOverrides::default());
    warnings.extend(ignored.iter().map(|warning| format!("topic {topic}: {warning}")));
    configs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_of_the_brokers_is_kept_and_a_config_without_effect_is_reported() {
        let [limit, flush] = ["max.decompressed.message.bytes", "flush.messages"]
            .map(|key| (key.to_owned(), "1000".to_owned()));
        let (inherited, mut warnings) = (inherited(&[limit.clone()].into()), Vec::new());
        let configs = topic_configs("t", &inherited, [flush.clone()].into(), &mut warnings);
        assert_eq!(configs, [limit, flush].into());
        assert!(warnings.concat().starts_with("topic t: flush.messages has no effect"));
    }
}
