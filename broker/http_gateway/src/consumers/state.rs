//! What an instance is subscribed to, and how long it lives. No I/O.

use std::time::Duration;

use tokio::time::Instant;

use super::partitions::Partitions;
use crate::error::{GatewayError, Result};

/// Confluent's default for `consumer.instance.timeout.ms`.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a rebalance waits for a client to come back after its last response. Until then the
/// partitions' next owner would get the same records again.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subscription {
    None,
    /// The client assigns the partitions, and the instance is no member of its group.
    Manual,
    Topics,
    Pattern(String),
}

pub(super) struct State {
    pub subscription: Subscription,
    /// The subscribed topics, or those that match the pattern; sorted.
    pub topics: Vec<String>,
    pub partitions: Partitions,
    /// Set while the instance has to join its group, and reads nothing.
    pub rebalancing_since: Option<Instant>,
    /// An error of the group that the next poll reports.
    pub failure: Option<GatewayError>,
    /// Numbers the polls. Only the latest may move a position.
    pub polls: u64,
    pub last_request: Instant,
    pub has_ended: bool,
}

pub(super) fn illegal_state(reason: &str) -> GatewayError {
    GatewayError::coded(40903, format!("Illegal state: {reason}"))
}

pub(super) fn not_found() -> GatewayError {
    GatewayError::coded(40403, "Consumer instance not found.")
}

impl State {
    pub fn new(now: Instant) -> State {
        State {
            subscription: Subscription::None,
            topics: Vec::new(),
            partitions: Partitions::default(),
            rebalancing_since: None,
            failure: None,
            polls: 0,
            last_request: now,
            has_ended: false,
        }
    }

    pub fn is_expired(&self, now: Instant) -> bool {
        now >= self.last_request + IDLE_TIMEOUT
    }

    /// Whether this poll may still move positions.
    pub fn is_latest(&self, poll: u64) -> bool {
        self.polls == poll && !self.has_ended
    }

    pub fn is_member(&self) -> bool {
        matches!(self.subscription, Subscription::Topics | Subscription::Pattern(_))
    }

    /// Fails if the instance has a subscription of another kind.
    pub fn subscribe(
        &mut self,
        new: Subscription,
        topics: Vec<String>,
        now: Instant,
    ) -> Result<()> {
        let is_first = self.subscription == Subscription::None;
        if !is_first && std::mem::discriminant(&self.subscription) != std::mem::discriminant(&new) {
            let reason = "Subscription to topics, partitions and pattern are mutually exclusive";
            return Err(illegal_state(reason));
        }
        self.subscription = new;
        if self.is_member() && (is_first || topics != self.topics) {
            self.topics = topics;
            self.begin_rebalance(now);
        }
        Ok(())
    }

    pub fn unsubscribe(&mut self) {
        (self.subscription, self.topics) = (Subscription::None, Vec::new());
        (self.partitions, self.rebalancing_since, self.failure) = Default::default();
    }

    pub fn begin_rebalance(&mut self, now: Instant) {
        self.rebalancing_since.get_or_insert(now);
    }

    /// Whether the instance should give up its partitions and join now.
    pub fn may_join(&self, now: Instant) -> bool {
        self.rebalancing_since.is_some_and(|since| {
            self.partitions.are_confirmed() || now >= since + CONFIRMATION_TIMEOUT
        })
    }
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;
    use crate::read::Step;
    use crate::topic_partition::TopicPartition;

    #[test]
    fn an_instance_expires_five_minutes_after_its_last_request() {
        let at = |seconds| Instant::now() + Duration::from_secs(seconds);
        let mut state = State::new(at(0));
        assert!(!state.is_expired(at(200)) && state.is_expired(at(300)));
        state.last_request = at(200);
        assert!(!state.is_expired(at(300)));
    }

    #[test]
    fn a_rebalance_waits_a_limited_time_for_the_client_to_come_back() {
        let (now, id) = (Instant::now(), TopicId([1; 16]));
        let mut state = State::new(now);
        state.partitions.assign([(("t".to_owned(), 0), 0)].into(), true);
        state.partitions.follow(|_| Some(id));
        let partition = TopicPartition { id, index: 0, topic: "t".into() };
        state.partitions.advance(&[Step { partition, from: 0, to: 3 }]);
        state.begin_rebalance(now);
        assert!(!state.may_join(now) && state.may_join(now + CONFIRMATION_TIMEOUT));
        state.partitions.confirm();
        assert!(state.may_join(now));
    }
}
