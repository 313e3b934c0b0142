//! `millrace.tuning`: other defaults for a set of keys. A key that is set keeps its value.

use crate::broker_values::BrokerValues;

/// Pinning is not among them, because nodes that share a host would poll on the same CPUs. Nor is
/// `millrace.cpu.latency.us`, whose fixed values stop a node that lacks the right to set them.
const LATENCY: [(&str, &str); 3] = [
    ("millrace.shards.spin.us", "1000000"),
    ("millrace.socket.low.latency", "true"),
    ("millrace.election.timeout.ms", "100"),
];

/// Replaces the defaults. Returns whether the node is tuned for latency.
pub(crate) fn apply(values: &mut BrokerValues) -> bool {
    let is_latency = values.get("millrace.tuning") == Some("latency");
    if is_latency {
        values.derived.extend(LATENCY.map(|(name, value)| (name, value.to_owned())));
    }
    is_latency
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{ConfigSource, NodeConfig, Value, broker_key};

    fn load(lines: &str) -> NodeConfig {
        NodeConfig::from_properties(&format!("node.id=1\nlog.dirs=/x\n{lines}")).unwrap().0
    }

    fn settings(config: &NodeConfig) -> (Duration, bool, u128) {
        (config.spin, config.low_latency_sockets, config.election_timeout.as_millis())
    }

    #[test]
    fn the_tuning_changes_only_the_keys_that_are_not_set() {
        assert_eq!(settings(&load("")), (Duration::ZERO, false, 500));
        assert_eq!(settings(&load("millrace.tuning=latency")), (Duration::from_secs(1), true, 100));
        let mixed = "millrace.shards.spin.us=0\nmillrace.tuning=latency";
        assert_eq!(settings(&load(mixed)), (Duration::ZERO, true, 100));
    }

    #[test]
    fn the_values_of_the_tuning_are_valid_and_are_described_as_defaults() {
        let described = load("millrace.tuning=latency").values.describe();
        for (name, value) in LATENCY {
            Value::parse(broker_key(name).unwrap(), value).unwrap();
            let entry = described.iter().find(|entry| entry.name == name).unwrap();
            assert_eq!(
                (entry.value.as_deref(), entry.source),
                (Some(value), ConfigSource::Default)
            );
            assert_eq!(entry.synonyms[0].value, entry.value);
        }
    }
}
