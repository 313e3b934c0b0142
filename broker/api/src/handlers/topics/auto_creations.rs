//! The topics that a shard is auto-creating, and the log of the creations that fail.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use context::{LogRateLimiter, excerpt};
use protocol::ErrorCode;
use protocol::messages::create_topics_response::CreatableTopicResult;

/// The most topics that a shard auto-creates at a time; others are created on a later request.
const CREATING_MAX: usize = 1000;
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The names of the topics whose creation has not completed.
#[derive(Default)]
pub(crate) struct AutoCreations {
    creating: RefCell<BTreeSet<String>>,
    /// Each error has its own limit, so a client that retries in a loop hides no other cause.
    warnings: RefCell<BTreeMap<ErrorCode, LogRateLimiter>>,
}

impl AutoCreations {
    /// Marks topics as being created, up to the limit; returns the newly marked ones.
    pub fn begin_creating<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<String> {
        let mut creating = self.creating.borrow_mut();
        let mut begun = Vec::new();
        for name in names {
            if creating.len() >= CREATING_MAX {
                break;
            }
            if creating.insert(name.to_owned()) {
                begun.push(name.to_owned());
            }
        }
        begun
    }

    /// Whether the creation of a topic has begun and not ended.
    pub fn is_creating(&self, name: &str) -> bool {
        self.creating.borrow().contains(name)
    }

    /// Logs why a topic was not created, at a limited rate.
    pub fn log_failure(&self, topic: &str, error: ErrorCode, cause: impl Display) {
        if self.warnings.borrow_mut().entry(error).or_default().is_due(WARNING_INTERVAL) {
            let (topic, cause) = (excerpt(topic), cause.to_string());
            tracing::warn!(topic, %error, cause = excerpt(&cause), "failed to auto-create a topic");
        }
    }

    /// Logs the failures among `results`, and returns the first. A topic that another client has
    /// created meanwhile is none.
    pub fn log_failures<'a>(
        &self,
        results: &'a [CreatableTopicResult],
    ) -> Option<&'a CreatableTopicResult> {
        let mut first = None;
        for result in results {
            let error = ErrorCode::from_code(result.error_code);
            let error = error.unwrap_or(ErrorCode::UnknownServerError);
            if error.is_error() && error != ErrorCode::TopicAlreadyExists {
                let cause = result.error_message.as_deref().unwrap_or_default();
                self.log_failure(&result.name, error, cause);
                first = first.or(Some(result));
            }
        }
        first
    }

    /// Unmarks topics whose creation has succeeded or failed.
    pub fn end_creating(&self, names: &[String]) {
        let mut creating = self.creating.borrow_mut();
        for name in names {
            creating.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_created_once_at_a_time_and_within_the_bound() {
        let creations = AutoCreations::default();
        assert_eq!(creations.begin_creating(["a", "b"].into_iter()), ["a", "b"]);
        assert_eq!(creations.begin_creating(["b", "c"].into_iter()), ["c"]);
        creations.end_creating(&["b".into()]);
        assert_eq!(creations.begin_creating(["a", "b"].into_iter()), ["b"]);
        let many: Vec<String> = (0..2 * CREATING_MAX).map(|i| i.to_string()).collect();
        let begun = creations.begin_creating(many.iter().map(String::as_str));
        assert_eq!(begun.len(), CREATING_MAX - 3);
    }
}
