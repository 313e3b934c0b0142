//! The topics whose records no request may delete.
//!
//! The topics that hold the broker's own state are protected without being listed, so that adding
//! a name to the key cannot expose them by accident.

use config::{TopicConfig, TopicList, TopicOverrides};

use crate::image::{Image, Topic};

/// The state of the schema registry. It is not internal, because Confluent's registry writes it as
/// an ordinary client.
pub const SCHEMAS_TOPIC: &str = "_schemas";
const KEY: &str = "millrace.protected.topics";

/// The protection that an image gives to its topics.
pub struct ProtectedTopics {
    listed: TopicList,
}

/// A request would delete records of a protected topic.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtectedTopicError {
    #[error(
        "Topic {0} holds the cluster's own state and is protected. To discard that state, first \
         add !{0} to {KEY}."
    )]
    State(String),
    #[error("Topic {0} is protected by {KEY}.")]
    Listed(String),
    #[error("Topic {0} holds the cluster's own state and must keep cleanup.policy=compact.")]
    Retention(String),
}

impl ProtectedTopics {
    pub fn of(image: &Image) -> Self {
        ProtectedTopics { listed: TopicList::of(image.defaults(), KEY) }
    }

    /// Whether a request may delete the topic or its records.
    ///
    /// # Errors
    /// The topic is protected.
    pub fn check_deletion(&self, topic: &Topic) -> Result<(), ProtectedTopicError> {
        let name = &*topic.name;
        if self.listed.has_entry(&format!("!{name}")) {
            Ok(())
        } else if holds_state(topic) {
            Err(ProtectedTopicError::State(name.to_owned()))
        } else if self.listed.matches(name) {
            Err(ProtectedTopicError::Listed(name.to_owned()))
        } else {
            Ok(())
        }
    }

    /// Whether the topic may get these overrides. Retention is the operator's choice for a listed
    /// topic, but would silently delete the broker's own state.
    ///
    /// # Errors
    /// The overrides would turn retention on, now or after a change of the broker's default.
    pub fn check_overrides(
        image: &Image,
        topic: &Topic,
        after: &TopicOverrides,
    ) -> Result<(), ProtectedTopicError> {
        const POLICY: &str = "cleanup.policy";
        let is_exposed = || {
            after.get(POLICY).is_none()
                || TopicConfig::resolve(after, image.defaults()).cleanup_policy.delete
        };
        let is_protected = || Self::of(image).check_deletion(topic).is_err();
        let is_changed = topic.overrides.get(POLICY) != after.get(POLICY);
        if holds_state(topic) && is_changed && is_exposed() && is_protected() {
            return Err(ProtectedTopicError::Retention(topic.name.to_string()));
        }
        Ok(())
    }
}

fn holds_state(topic: &Topic) -> bool {
    topic.internal || &*topic.name == SCHEMAS_TOPIC
}
