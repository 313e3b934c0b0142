//! The topics that a shard is auto-creating.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use context::LogRateLimiter;

/// The most topics that a shard auto-creates at a time; others are created on a later request.
const CREATING_MAX: usize = 1000;
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The names of the topics whose creation has not completed.
#[derive(Default)]
pub(crate) struct AutoCreations {
    creating: RefCell<BTreeSet<String>>,
    warning: LogRateLimiter,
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

    /// Rate-limits the warning about rejected creations.
    pub fn is_warning_due(&self) -> bool {
        self.warning.is_due(WARNING_INTERVAL)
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
