//! The value of a key that lists topics.

use std::collections::BTreeSet;

use crate::broker_values::BrokerValues;

/// Topic names, of which one that ends with `*` is a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicList {
    names: BTreeSet<String>,
    prefixes: Vec<String>,
}

impl TopicList {
    pub fn of(broker: &BrokerValues, key: &str) -> TopicList {
        let mut list = TopicList { names: BTreeSet::new(), prefixes: Vec::new() };
        for entry in broker.list(key) {
            match entry.strip_suffix('*') {
                Some(prefix) => list.prefixes.push(prefix.to_owned()),
                None => drop(list.names.insert(entry)),
            }
        }
        list
    }

    pub fn matches(&self, topic: &str) -> bool {
        self.has_entry(topic) || self.prefixes.iter().any(|prefix| topic.starts_with(prefix))
    }

    /// Whether the list has exactly this entry; prefixes do not count.
    pub fn has_entry(&self, entry: &str) -> bool {
        self.names.contains(entry)
    }
}
