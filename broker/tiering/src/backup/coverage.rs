//! Tracks the time up to which the store has every committed record of a partition. Pure.
//!
//! Record timestamps would not do: producers choose them. The leader samples its high watermark
//! instead. Dropping a sample only makes the result earlier.

use std::collections::VecDeque;

const SAMPLES_MAX: usize = 16;

#[derive(Clone, Debug)]
pub(crate) struct Coverage {
    /// When this leader began; stands in while `complete_ms` is unknown.
    since_ms: i64,
    complete_ms: Option<i64>,
    uploaded_end: i64,
    /// High watermarks after `uploaded_end`, each with the last time at which it was seen.
    samples: VecDeque<(i64, i64)>,
}

impl Coverage {
    pub fn new(now_ms: i64) -> Coverage {
        Coverage { since_ms: now_ms, complete_ms: None, uploaded_end: 0, samples: VecDeque::new() }
    }

    /// Takes the present offsets.
    pub fn observe(&mut self, uploaded_end: i64, high_watermark: i64, now_ms: i64) {
        if uploaded_end < std::mem::replace(&mut self.uploaded_end, uploaded_end) {
            // The store has lost records.
            self.complete_ms = None;
        }
        // A time in the future, from a clock that was fast, would hold the uploads back until then.
        let samples = self.samples.iter_mut().map(|(_, at_ms)| at_ms);
        for at_ms in samples.chain(&mut self.complete_ms).chain([&mut self.since_ms]) {
            *at_ms = now_ms.min(*at_ms);
        }
        self.samples.pop_back_if(|(end, _)| *end == high_watermark);
        if self.samples.len() == SAMPLES_MAX {
            self.samples = self.samples.iter().copied().step_by(2).collect();
        }
        self.samples.push_back((high_watermark, now_ms));
        self.complete_ms = self.complete_with(uploaded_end);
        self.samples.retain(|(end, _)| *end > uploaded_end);
    }

    /// Takes what an earlier leader has left, unless this one knows better.
    pub fn assume(&mut self, complete_ms: Option<i64>) {
        self.complete_ms = self.complete_ms.or(complete_ms);
    }

    /// The time before which every committed record is uploaded, once the uploads reach `end`.
    pub fn complete_with(&self, end: i64) -> Option<i64> {
        let covered = self.samples.iter().rfind(|(sampled, _)| *sampled <= end);
        covered.map(|(_, at_ms)| *at_ms).or(self.complete_ms)
    }

    /// The age of the oldest record that the store lacks, or 0.
    pub fn age_ms(&self, now_ms: i64) -> i64 {
        match self.samples.is_empty() {
            true => 0,
            false => now_ms.saturating_sub(self.complete_ms.unwrap_or(self.since_ms)).max(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_counts_from_the_last_time_at_which_nothing_was_missing() {
        let mut coverage = Coverage::new(0);
        coverage.observe(5, 5, 100);
        assert_eq!(coverage.age_ms(900), 0);
        coverage.observe(5, 5, 1_000);
        coverage.observe(5, 8, 1_100);
        coverage.observe(5, 8, 1_200);
        coverage.observe(5, 9, 1_300);
        assert_eq!(coverage.age_ms(1_300), 300);
        coverage.observe(8, 9, 1_400);
        assert_eq!(coverage.age_ms(1_400), 200);
        coverage.observe(2, 9, 1_500);
        assert_eq!(coverage.age_ms(1_500), 1_500, "the store went back");
        coverage.assume(Some(50));
        assert_eq!(coverage.age_ms(1_500), 1_450);
    }

    #[test]
    fn records_age_after_a_clock_has_gone_back() {
        for assumed in [None, Some(9_000)] {
            let mut coverage = Coverage::new(9_000);
            coverage.observe(5, 8, 9_000);
            coverage.assume(assumed);
            coverage.observe(5, 9, 100);
            assert_eq!(coverage.age_ms(400), 300);
            coverage.observe(8, 9, 500);
            assert_eq!(coverage.age_ms(500), 400);
        }
    }

    #[test]
    fn a_long_backlog_takes_bounded_memory_and_is_never_too_young() {
        let mut coverage = Coverage::new(0);
        (1..1_000).for_each(|at| coverage.observe(0, at, at));
        assert!(coverage.samples.len() <= SAMPLES_MAX);
        assert!((1..1_000).all(|end| coverage.complete_with(end) <= Some(end)));
        assert_eq!(coverage.complete_with(999), Some(999));
    }
}
