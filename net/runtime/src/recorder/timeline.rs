//! A shard's latest pauses and waits for a drive, from which a produce's time is explained.
//!
//! Invariant: pauses and waits are in the order of their ends. Only waits may overlap.

use std::collections::VecDeque;
use std::time::Duration;

use super::causes::{Cause, Times};
use super::entries::{Awaited, Produce, Span};

/// Two seconds of the shortest pauses.
const ENTRIES_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Timeline {
    pauses: VecDeque<(Span, Times)>,
    waits: VecDeque<Span>,
    writer_delays: VecDeque<Span>,
}

fn push<T>(ring: &mut VecDeque<T>, entry: T) {
    if ring.len() == ENTRIES_MAX {
        ring.pop_front();
    }
    ring.push_back(entry);
}

impl Timeline {
    pub fn add_wait(&mut self, wait: Span) {
        push(&mut self.waits, wait);
    }

    pub fn add_writer_delay(&mut self, delay: Span) {
        push(&mut self.writer_delays, delay);
    }

    /// Adds a pause. If the shard slept in a write of its own, corrects `times` to say so.
    pub fn add_pause(&mut self, pause: Span, times: &mut Times) {
        if let Some(write) = self.waits.back().filter(|wait| wait.start >= pause.start) {
            let slept = times[Cause::Locks].min(write.overlap(pause).as_nanos() as u64);
            times[Cause::Locks] -= slept;
            times[Cause::Drive] += slept;
        }
        push(&mut self.pauses, (pause, *times));
    }

    /// The time of a produce by cause. The rest went to tasks that were too short to be recorded.
    ///
    /// A pause during a wait counts only if the wait then ends within the length of that pause.
    /// Otherwise the produce would have waited anyway.
    pub fn explain(&self, produce: &Produce) -> Times {
        let handled = Span { start: produce.received, end: produce.span.end };
        let (cause, waits) = match produce.awaited {
            Awaited::Follower(_) => (Cause::Follower, vec![handled]),
            Awaited::LeaderChange => (Cause::LeaderChange, vec![handled]),
            Awaited::Drive => (Cause::Drive, self.waits_within(handled)),
            Awaited::Nothing | Awaited::OtherShard => (Cause::Drive, Vec::new()),
        };
        let mut waited: Duration = waits.iter().map(|wait| wait.duration()).sum();
        let mut times = Times::default();
        let first = self.pauses.partition_point(|(it, _)| it.end <= produce.span.start);
        for (pause, causes) in self.pauses.range(first..).take_while(|it| it.0.start < handled.end)
        {
            let mut paused = pause.overlap(produce.span);
            let later = &waits[waits.partition_point(|wait| wait.end <= pause.start)..];
            for wait in later.iter().take_while(|wait| wait.start < pause.end) {
                let is_delayed = wait.end - pause.end <= pause.duration();
                let outweighed = if is_delayed { &mut waited } else { &mut paused };
                *outweighed = outweighed.saturating_sub(wait.overlap(*pause));
            }
            times.add_up_to(causes, paused);
        }
        let delays = self.writer_delays.iter().rev().take_while(|it| it.end > handled.start);
        let delayed: Duration =
            delays.filter(|_| cause == Cause::Drive).map(|it| it.overlap(handled)).sum();
        let claims = [(Cause::OtherThreads, delayed.as_nanos() as u64), (cause, u64::MAX)];
        times.add_up_to(&Times::divide(waited, claims), waited);
        times
    }

    /// The union of the waits that ended within `span`, cut to it, in order.
    fn waits_within(&self, span: Span) -> Vec<Span> {
        let count = self.waits.partition_point(|wait| wait.end <= span.end);
        let mut union = Vec::<Span>::new();
        for wait in self.waits.range(..count).rev().take_while(|wait| wait.end > span.start) {
            let start = wait.start.max(span.start);
            match union.last_mut().filter(|later| later.start < wait.end) {
                Some(later) => later.start = later.start.min(start),
                None => union.push(Span { start, end: wait.end }),
            }
        }
        union.reverse();
        union
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Cause::{Cpu, Drive, Follower, Locks, Stopped};

    fn explain(
        awaited: Awaited,
        waits: &[(u64, u64)],
        pause: (u64, u64, Cause),
    ) -> Vec<(Cause, u64)> {
        let mut timeline = Timeline::default();
        waits.iter().for_each(|it| timeline.add_wait(Span::from_nanos(it.0, it.1)));
        let paused = Span::from_nanos(pause.0, pause.1);
        timeline.add_pause(paused, &mut Times::divide(paused.duration(), [(pause.2, u64::MAX)]));
        causes(&timeline, awaited)
    }

    /// The causes of a produce that was read at 100 and ended at 200.
    fn causes(timeline: &Timeline, awaited: Awaited) -> Vec<(Cause, u64)> {
        let span = Span::from_nanos(100, 200);
        let (topic, received) = ([0; 16], span.start);
        let produce = Produce { topic, partition: 0, offset: None, received, span, awaited };
        let times = timeline.explain(&produce);
        Cause::ALL.into_iter().map(|it| (it, times[it])).filter(|it| it.1 > 0).collect()
    }

    #[test]
    fn work_during_a_slow_write_or_response_is_not_blamed() {
        assert_eq!(explain(Awaited::Drive, &[(100, 200)], (110, 130, Cpu)), [(Drive, 100)]);
        let awaited = Awaited::Follower(2);
        assert_eq!(explain(awaited, &[(100, 150)], (110, 130, Cpu)), [(Follower, 100)]);
    }

    #[test]
    fn a_write_that_a_pause_has_stretched_is_not_blamed() {
        let causes = explain(Awaited::Drive, &[(100, 200)], (105, 195, Stopped));
        assert_eq!(causes, [(Drive, 10), (Stopped, 90)]);
    }

    #[test]
    fn a_writer_that_waits_for_a_cpu_is_not_a_slow_drive() {
        let mut timeline = Timeline::default();
        timeline.add_writer_delay(Span::from_nanos(100, 180));
        timeline.add_wait(Span::from_nanos(100, 200));
        assert_eq!(causes(&timeline, Awaited::Drive), [(Cause::OtherThreads, 80), (Drive, 20)]);
    }

    #[test]
    fn only_awaited_writes_count_and_each_moment_counts_once() {
        let waits = [(50, 120), (140, 150), (130, 160), (170, 300)];
        assert_eq!(explain(Awaited::Drive, &waits, (180, 250, Cpu)), [(Cpu, 20), (Drive, 50)]);
        assert_eq!(explain(Awaited::Nothing, &waits, (180, 250, Cpu)), [(Cpu, 20)]);
    }

    #[test]
    fn a_sleep_in_the_shards_own_write_is_the_drive_and_any_other_is_a_lock() {
        assert_eq!(explain(Awaited::Nothing, &[(110, 190)], (110, 190, Locks)), [(Drive, 80)]);
        assert_eq!(explain(Awaited::Nothing, &[(90, 190)], (110, 190, Locks)), [(Locks, 80)]);
    }
}
