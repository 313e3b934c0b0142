//! Pins the format version of every key that the metadata log can store.
//!
//! The lines of `key_formats.txt` for released versions never change, and none is added to them.

use std::collections::BTreeSet;

use config::{Key, broker_keys, group_keys, topic_key, topic_keys};

fn line(table: &str, key: &Key) -> String {
    let if_true = key.format_if_true.map(|format| format!(" true={format:?}"));
    format!("{table} {} {:?}{}", key.name, key.format, if_true.unwrap_or_default())
}

/// A new row that is copied from its neighbour compiles, with a version whose nodes lack the key.
#[test]
fn released_format_versions_keep_exactly_their_keys() {
    let broker = broker_keys().filter(|key| key.dynamic).map(|key| line("broker", key));
    let topic = topic_keys().map(|key| line("topic", key));
    let group = group_keys().map(|key| line("group", key));
    let defined: BTreeSet<String> = broker.chain(topic).chain(group).collect();
    let pinned = include_str!("key_formats.txt").lines().map(str::to_owned).collect();
    let differences: Vec<&String> = defined.symmetric_difference(&pinned).collect();
    assert!(
        differences.is_empty(),
        "a new key needs an unreleased format version and a line in key_formats.txt: \
         {differences:?}"
    );
}

#[test]
fn tiering_needs_a_later_format_only_when_it_is_turned_on() {
    use config::KeyFormat::{V1, V5};
    let key = topic_key(config::TIERING_KEY).unwrap();
    assert_eq!(["false", "true", " TRUE "].map(|value| key.format_of(value)), [V1, V5, V5]);
}
