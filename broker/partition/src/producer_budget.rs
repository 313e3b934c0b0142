//! The bound on idempotent producer state of one shard (`millrace.producer.ids.max`).
//!
//! The unit is one producer on one partition. Near the bound, the longest idle states are evicted,
//! but never one that was written within the retry window: its producer may still resend a batch,
//! which would be stored twice. If nothing can be evicted, the leader rejects new producers.
//!
//! Fences take the room that the states leave, and at least a quarter of the bound. Beyond that the
//! oldest are dropped, so they never cause a rejection.
//!
//! Between audits the count is an estimate: the last audited count plus the states added since. An
//! audit is due after a sixteenth of the bound was added or an interval has passed, so a new
//! producer costs O(1) amortized, and a known producer costs nothing.

use std::time::Duration;

use runtime::Mutant;
use runtime::time::Instant;

/// An audit keeps this fraction of the bound free, if enough states are idle.
const HEADROOM_DIVISOR: usize = 16;
/// Fences may take this fraction of the bound in addition to the states.
const FENCES_MIN_DIVISOR: usize = 4;
/// Longest time for which a rejection may rest on an old count.
const AUDIT_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Counts producer states, and decides when to admit new ones and which to evict.
#[derive(Debug)]
pub struct ProducerBudget {
    states_max: usize,
    retry_window: Duration,
    /// Time and result of the last audit. Before the first one, restored states are uncounted.
    audited: Option<(Instant, usize)>,
    added: usize,
    /// States that seem idle but were restored within the retry window. They take no room, up to
    /// `states_max` of them: each move of a partition restores its states again.
    spared: usize,
    /// The fences at the last audit, and those added since.
    fences: usize,
    fences_added: usize,
}

impl ProducerBudget {
    /// A budget of `states_max` states, each protected for `retry_window` after its last append.
    pub fn new(states_max: usize, retry_window: Duration) -> ProducerBudget {
        ProducerBudget {
            states_max,
            retry_window,
            audited: None,
            added: 0,
            spared: 0,
            fences: 0,
            fences_added: 0,
        }
    }

    /// The estimated number of states.
    pub fn states(&self) -> usize {
        self.audited.map_or(0, |(_, states)| states) + self.added
    }

    /// Whether a new producer is known to fit.
    pub fn has_room(&self) -> bool {
        self.audited.is_some() && self.states() < self.states_max + self.spared
    }

    /// The states that count against the bound.
    pub fn counted_states(&self) -> usize {
        self.states().saturating_sub(self.spared)
    }

    /// Records one more state.
    pub fn add(&mut self) {
        self.added += 1;
    }

    /// The estimated number of fences.
    pub fn fences(&self) -> usize {
        self.fences + self.fences_added
    }

    /// Records one more fence.
    pub fn add_fence(&mut self) {
        self.fences_added += 1;
    }

    /// Whether states or fences were added since the last audit.
    pub fn has_grown(&self) -> bool {
        self.added + self.fences_added > 0
    }

    /// Whether the states should be counted again.
    pub fn is_audit_due(&self, now: Instant) -> bool {
        let interval = AUDIT_INTERVAL_MAX.min(self.retry_window / 8);
        self.added + self.fences_added >= self.headroom()
            || self.audited.is_none_or(|(at, _)| now.saturating_duration_since(at) >= interval)
    }

    /// Whether so many states call for an eviction.
    pub fn is_near_bound(&self, states: usize) -> bool {
        states + self.headroom() > self.states_max
    }

    /// The time before which states are evicted, if any are. `states` is the exact count, and
    /// `last_appends_ms` has the time of each; it is only read near the bound.
    pub fn evict_before_ms(
        &self,
        states: usize,
        last_appends_ms: impl Iterator<Item = i64>,
        now_ms: i64,
    ) -> Option<i64> {
        if !self.is_near_bound(states) {
            return None;
        }
        let window_ms = i64::try_from(self.retry_window.as_millis()).unwrap_or(i64::MAX);
        let window_ms = if Mutant::RetryWindowIgnored.is_on() { 0 } else { window_ms };
        let protected_from_ms = now_ms.saturating_sub(window_ms);
        let mut idle: Vec<i64> = last_appends_ms.filter(|at| *at < protected_from_ms).collect();
        let surplus = states - self.states_max.saturating_sub(2 * self.headroom());
        let newest_evicted = surplus.min(idle.len()).checked_sub(1)?;
        Some(*idle.select_nth_unstable(newest_evicted).1 + 1)
    }

    /// The time before which fences are dropped, if any are. The counts are exact, and `written_ms`
    /// has the time of each fence; it is only read at the bound.
    pub fn drop_fences_before_ms(
        &self,
        states: usize,
        fences: usize,
        written_ms: impl Iterator<Item = i64>,
    ) -> Option<i64> {
        let room = self.states_max.saturating_sub(states).max(self.states_max / FENCES_MIN_DIVISOR);
        if fences <= room {
            return None;
        }
        let mut written_ms: Vec<i64> = written_ms.collect();
        let surplus = fences - room.saturating_sub(self.headroom());
        let newest_dropped = surplus.min(written_ms.len()).checked_sub(1)?;
        Some(*written_ms.select_nth_unstable(newest_dropped).1 + 1)
    }

    /// Records the exact number of fences after an audit.
    pub fn audited_fences(&mut self, fences: usize) {
        (self.fences, self.fences_added) = (fences, 0);
    }

    /// Records the exact count after an audit, and how many of those states were due for eviction.
    pub fn audited(&mut self, now: Instant, states: usize, spared: usize) {
        let spared = spared.min(self.states_max);
        (self.audited, self.added, self.spared) = (Some((now, states)), 0, spared);
    }

    fn headroom(&self) -> usize {
        (self.states_max / HEADROOM_DIVISOR).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(60);
    const START: Instant = Instant::from_nanos(0);

    #[test]
    fn state_within_the_retry_window_is_never_evicted() {
        let budget = ProducerBudget::new(32, WINDOW);
        assert_eq!(budget.evict_before_ms(1_000, 0..1_000, 60_000), None);
        assert_eq!(budget.evict_before_ms(1_000, 0..1_000, 60_003), Some(3));
    }

    #[test]
    fn idle_state_is_evicted_only_near_the_bound_and_oldest_first() {
        let budget = ProducerBudget::new(32, WINDOW);
        assert_eq!(budget.evict_before_ms(30, 0..30, i64::MAX), None);
        assert_eq!(budget.evict_before_ms(31, (0..31).rev(), i64::MAX), Some(3));
        assert_eq!(ProducerBudget::new(1, WINDOW).evict_before_ms(1, 5..6, i64::MAX), Some(6));
    }

    #[test]
    fn fences_take_the_free_room_or_a_quarter_and_the_oldest_go_first() {
        let budget = ProducerBudget::new(32, WINDOW);
        assert_eq!(budget.drop_fences_before_ms(2, 30, 0..30), None);
        assert_eq!(budget.drop_fences_before_ms(2, 31, (0..31).rev()), Some(3));
        assert_eq!(budget.drop_fences_before_ms(32, 8, 0..8), None);
        assert_eq!(budget.drop_fences_before_ms(32, 9, 0..9), Some(3));
    }

    #[test]
    fn fences_make_an_audit_due_and_take_no_room_from_producers() {
        let mut budget = ProducerBudget::new(32, WINDOW);
        budget.audited(START, 31, 0);
        (0..2).for_each(|_| budget.add_fence());
        assert!(budget.has_grown() && budget.is_audit_due(START) && budget.has_room());
    }

    #[test]
    fn no_producer_is_admitted_before_the_first_audit_or_at_the_bound() {
        let mut budget = ProducerBudget::new(32, WINDOW);
        assert!(!budget.has_room() && budget.is_audit_due(START));
        budget.audited(START, 31, 0);
        assert!(budget.has_room());
        budget.add();
        assert!(!budget.has_room());
    }

    #[test]
    fn spared_states_leave_room_for_new_producers() {
        let mut budget = ProducerBudget::new(32, WINDOW);
        budget.audited(START, 35, 4);
        assert!(budget.has_room());
        budget.add();
        assert!(!budget.has_room());
    }

    #[test]
    fn spared_states_at_most_double_the_bound() {
        let mut budget = ProducerBudget::new(32, WINDOW);
        budget.audited(START, 63, 63);
        assert!(budget.has_room());
        budget.audited(START, 64, 64);
        assert!(!budget.has_room());
    }

    #[test]
    fn an_audit_is_due_after_enough_new_states_or_time() {
        let mut budget = ProducerBudget::new(32, WINDOW);
        budget.audited(START, 0, 0);
        budget.add();
        assert!(!budget.is_audit_due(START));
        assert!(budget.is_audit_due(START + AUDIT_INTERVAL_MAX));
        budget.add();
        assert!(budget.is_audit_due(START));
    }
}
