//! Parses the topics of a consumer subscription, the only member metadata that is not opaque.
//!
//! Every version of `ConsumerProtocolSubscription` starts with the fields of version 0: the
//! version, an array of topic names, and nullable user data. Later fields are not read.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::RecordError;
use crate::record::FieldReader;

const WHAT: &str = "a consumer subscription";

/// The subscribed topics of a group's members.
pub(crate) struct Subscriptions {
    pub(crate) topics: BTreeSet<Arc<str>>,
    /// How many more names may be parsed, duplicates included: parsing never yields the shard.
    names_left: i32,
    /// The encoded topic list that was parsed last. Members usually have identical subscriptions,
    /// and a repeated list is skipped.
    last: Vec<u8>,
}

impl Subscriptions {
    /// Reads at most `names_max` names.
    pub(crate) fn new(names_max: i32) -> Self {
        Subscriptions { topics: BTreeSet::new(), names_left: names_max, last: Vec::new() }
    }

    /// Adds the topics in one member's metadata.
    ///
    /// # Errors
    /// Fails on malformed metadata, and with `BadLength` if the limit on names is exceeded.
    pub(crate) fn read(&mut self, metadata: &[u8]) -> Result<(), RecordError> {
        let mut fields = FieldReader::new(WHAT, metadata);
        let version = fields.i16()?;
        if version < 0 {
            return Err(RecordError::BadLength { what: WHAT, length: version.into() });
        }
        let after_version = fields.rest();
        if !self.last.is_empty() && after_version.starts_with(&self.last) {
            fields.take(self.last.len())?;
            return fields.nullable_bytes().map(drop);
        }
        let names = fields.i32()?;
        if names > self.names_left {
            return Err(RecordError::BadLength { what: WHAT, length: names.into() });
        }
        self.names_left -= names.max(0);
        for _ in 0..names {
            let name = fields.string()?;
            if !self.topics.contains(name) {
                self.topics.insert(Arc::from(name));
            }
        }
        self.last = after_version[..after_version.len() - fields.rest().len()].to_vec();
        fields.nullable_bytes().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_real_subscription_is_parsed_and_a_truncated_one_is_an_error() {
        // written by kafka-python, version 0, topic "t1"
        let metadata = [0, 0, 0, 0, 0, 1, 0, 2, b't', b'1', 0, 0, 0, 0];
        let other = [0, 0, 0, 0, 0, 1, 0, 2, b't', b'2', 0, 0, 0, 0];
        let mut found = Subscriptions::new(2);
        found.read(&metadata).unwrap();
        found.read(&metadata).expect("a repeated subscription counts once");
        found.read(&other).unwrap();
        assert_eq!(found.topics.iter().map(|t| &**t).collect::<Vec<_>>(), ["t1", "t2"]);
        assert!(found.read(&metadata).is_err(), "a third name");
        for cut in 0..metadata.len() {
            assert!(Subscriptions::new(2).read(&metadata[..cut]).is_err(), "truncated at {cut}");
        }
    }
}
