//! Spreads the requests without keys over the partitions of each topic.
//!
//! One counter for all topics would give a sender that writes three topics in turn the same third of
//! each topic's partitions for ever.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use metadata::{Image, Topic, TopicId};

/// Deleted topics are dropped whenever there are this many more than twice the survivors.
const PRUNE_TOPICS_MIN: usize = 1024;

#[derive(Default)]
pub(super) struct Turns(Mutex<State>);

#[derive(Default)]
struct State {
    next: BTreeMap<TopicId, usize>,
    topics_after_pruning: usize,
}

impl Turns {
    /// The next partition of `topic` that has a leader, or the next one if none has.
    pub fn take(&self, image: &Image, topic: &Topic) -> i32 {
        let state = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.next.len() >= 2 * state.topics_after_pruning + PRUNE_TOPICS_MIN {
            state.next.retain(|id, _| image.topic_by_id(*id).is_some());
            state.topics_after_pruning = state.next.len();
        }
        let (next, count) = (state.next.entry(topic.id).or_default(), topic.partitions.len());
        let mut candidates = (*next..*next + count).map(|index| index % count);
        let is_led = |index: &usize| {
            image.placement(topic, *index as i32).is_some_and(|it| it.leader.is_some())
        };
        let chosen = candidates.find(is_led).unwrap_or(*next % count);
        *next = chosen + 1;
        chosen as i32
    }
}
