//! A shard's latest pauses and waits for a drive, from which a produce's time is explained.
//!
//! Invariant: pauses and waits are in the order of their ends. Only waits may overlap.

use std::collections::VecDeque;
use std::time::Duration;

use super::causes::{Cause, Times};
use super::entries::{Awaited, Event, Explanation, Produce, Span};
use crate::time::Instant;

/// Two seconds of the shortest pauses.
const ENTRIES_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Timeline {
    pauses: VecDeque<Pause>,
    waits: VecDeque<Span>,
    writer_delays: VecDeque<Span>,
}

struct Pause {
    span: Span,
    times: Times,
    activity: &'static str,
}

/// A time in which a produce waited, and the causes of that time in their proportions.
struct Wait {
    span: Span,
    times: Times,
    /// The part of `span` that no pause explains better.
    counted: Duration,
}

impl Wait {
    fn new(span: Span, times: Times) -> Wait {
        Wait { span, times, counted: span.duration() }
    }

    fn of(cause: Cause, span: Span) -> Wait {
        Wait::new(span, Times::divide(span.duration(), [(cause, u64::MAX)]))
    }

    /// Timed waits, which lasted until `end` and cannot have begun before `earliest`.
    fn until(earliest: Instant, end: Instant, times: Times) -> Wait {
        Wait::new(Span { start: (end - times.total()).max(earliest), end }, times)
    }
}

fn nanos(duration: Duration) -> u64 {
    duration.as_nanos() as u64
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

    /// Adds a pause. If the shard slept in a write of its own, corrects its causes to say so.
    pub fn add_pause(&mut self, pause: &mut Event) {
        let Event { span, times, activity, .. } = pause;
        if let Some(write) = self.waits.back().filter(|wait| wait.start >= span.start) {
            let slept = times[Cause::Locks].min(nanos(write.overlap(*span)));
            times[Cause::Locks] -= slept;
            times[Cause::Drive] += slept;
        }
        push(&mut self.pauses, Pause { span: *span, times: *times, activity });
    }

    /// The time of a produce by cause. Time in which it was in no timed wait and the shard had no
    /// pause gets no cause.
    ///
    /// A pause during a wait counts only if the wait then ends within the length of that pause.
    /// Otherwise the produce would have waited anyway.
    pub fn explain(&self, produce: &Produce) -> Explanation {
        let mut waits = self.waits_of(produce);
        let mut explanation = Explanation::default();
        let mut longest_work_ns = 0;

        let first = self.pauses.partition_point(|it| it.span.end <= produce.span.start);
        for pause in self.pauses.range(first..).take_while(|it| it.span.start < produce.span.end) {
            let mut paused = pause.span.overlap(produce.span);
            let later = waits.partition_point(|wait| wait.span.end <= pause.span.start);
            for wait in waits[later..].iter_mut().take_while(|it| it.span.start < pause.span.end) {
                let is_delayed = wait.span.end - pause.span.end <= pause.span.duration();
                let outweighed = if is_delayed { &mut wait.counted } else { &mut paused };
                *outweighed = outweighed.saturating_sub(wait.span.overlap(pause.span));
            }

            let before_ns = explanation.times[Cause::Cpu];
            explanation.times.add_up_to(&pause.times, paused);
            let work_ns = explanation.times[Cause::Cpu] - before_ns;
            if work_ns > longest_work_ns {
                longest_work_ns = work_ns;
                explanation.activity = Some(pause.activity);
            }
        }

        for wait in &waits {
            explanation.times.add_up_to(&wait.times, wait.counted);
        }
        explanation
    }

    /// The waits of a produce, in order and without overlaps.
    fn waits_of(&self, produce: &Produce) -> Vec<Wait> {
        let (stages, end) = (&produce.stages, produce.span.end);
        let mut waits = vec![
            Wait::until(produce.span.start, stages.started, stages.connection.times()),
            Wait::until(stages.started, stages.appended, stages.append.times()),
        ];

        let queued = Span { start: self.end_of_poll(stages.appended), end: stages.proposed };
        if queued.start < queued.end {
            let written = self.waits_within(queued).into_iter().map(Span::duration).sum();
            let claims = [(Cause::Drive, nanos(written)), (Cause::Backlog, u64::MAX)];
            waits.push(Wait::new(queued, Times::divide(queued.duration(), claims)));
        }

        // Nothing is sent to a follower before the poll that proposes the batch has ended.
        let sent = Span { start: self.end_of_poll(stages.proposed).min(end), end };
        match produce.awaited {
            Awaited::Follower(_) => waits.push(Wait::of(Cause::Follower, sent)),
            Awaited::LeaderChange => waits.push(Wait::of(Cause::LeaderChange, sent)),
            Awaited::Drive => {
                let writes = self.waits_within(Span { start: stages.proposed, end });
                waits.extend(writes.into_iter().map(|write| self.drive_wait(write)));
            }
            Awaited::Nothing | Awaited::OtherShard => {}
        }
        waits
    }

    /// The end of the task's poll that began at `time`, if that poll was a pause. Otherwise `time`.
    fn end_of_poll(&self, time: Instant) -> Instant {
        let next = self.pauses.get(self.pauses.partition_point(|it| it.span.end <= time));
        next.filter(|it| it.span.start <= time).map_or(time, |it| it.span.end)
    }

    /// A write, apart from the time in which the writing thread waited for a CPU.
    fn drive_wait(&self, write: Span) -> Wait {
        let first = self.writer_delays.partition_point(|it| it.end <= write.start);
        let delays = self.writer_delays.range(first..).take_while(|it| it.start < write.end);
        let delayed = delays.map(|it| it.overlap(write)).sum();
        let claims = [(Cause::OtherThreads, nanos(delayed)), (Cause::Drive, u64::MAX)];
        Wait::new(write, Times::divide(write.duration(), claims))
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
    use super::super::{EventKind, Stages};
    use super::*;
    use Cause::{Backlog, Cpu, Drive, EarlierBatch, Follower, Locks, Quota, Stopped, Validation};

    fn add_pause(
        timeline: &mut Timeline,
        (start, end, cause): (u64, u64, Cause),
        task: &'static str,
    ) {
        let span = Span::from_nanos(start, end);
        let mut pause = Event::new(EventKind::Pause, task, span, 0);
        pause.times = Times::divide(span.duration(), [(cause, u64::MAX)]);
        timeline.add_pause(&mut pause);
    }

    fn explain(
        awaited: Awaited,
        waits: &[(u64, u64)],
        pause: (u64, u64, Cause),
    ) -> Vec<(Cause, u64)> {
        let mut timeline = Timeline::default();
        waits.iter().for_each(|it| timeline.add_wait(Span::from_nanos(it.0, it.1)));
        add_pause(&mut timeline, pause, "task");
        causes(&timeline, awaited)
    }

    /// A produce that was read at 100 and ended at 200.
    fn produce(stages: Stages, awaited: Awaited) -> Produce {
        let span = Span::from_nanos(100, 200);
        let received = span.start;
        Produce { topic: [0; 16], partition: 0, offset: None, received, span, stages, awaited }
    }

    fn at(ns: u64) -> Stages {
        Stages::immediate(Instant::from_nanos(ns))
    }

    fn causes(timeline: &Timeline, awaited: Awaited) -> Vec<(Cause, u64)> {
        causes_after(timeline, at(100), awaited)
    }

    fn causes_after(timeline: &Timeline, stages: Stages, awaited: Awaited) -> Vec<(Cause, u64)> {
        let times = timeline.explain(&produce(stages, awaited)).times;
        Cause::ALL.into_iter().map(|it| (it, times[it])).filter(|it| it.1 > 0).collect()
    }

    #[test]
    fn a_follower_is_charged_only_with_the_time_after_the_proposal() {
        let causes = causes_after(&Timeline::default(), at(190), Awaited::Follower(2));
        assert_eq!(causes, [(Follower, 10)]);
    }

    #[test]
    fn each_timed_stage_has_its_own_cause() {
        let mut stages = Stages { started: Instant::from_nanos(150), ..at(190) };
        stages.connection.quota_ns = 45;
        stages.append.validation_ns = 20;
        stages.append.earlier_batch_ns = 15;
        let causes = causes_after(&Timeline::default(), stages, Awaited::Follower(2));
        assert_eq!(causes, [(Follower, 10), (Quota, 45), (Validation, 20), (EarlierBatch, 15)]);
    }

    #[test]
    fn the_leaders_own_write_of_a_large_batch_is_not_charged_to_a_follower() {
        let mut timeline = Timeline::default();
        timeline.add_wait(Span::from_nanos(120, 180));
        let stages = Stages { proposed: Instant::from_nanos(180), ..at(100) };
        let causes = causes_after(&timeline, stages, Awaited::Follower(2));
        assert_eq!(causes, [(Drive, 60), (Follower, 20), (Backlog, 20)]);
    }

    #[test]
    fn the_work_of_the_poll_that_proposes_a_batch_is_not_charged_to_a_follower() {
        let causes = explain(Awaited::Follower(2), &[], (100, 130, Cpu));
        assert_eq!(causes, [(Cpu, 30), (Follower, 70)]);
    }

    #[test]
    fn the_task_that_delayed_a_produce_most_is_named() {
        let mut timeline = Timeline::default();
        add_pause(&mut timeline, (100, 110, Cpu), "short");
        add_pause(&mut timeline, (110, 140, Cpu), "long");
        add_pause(&mut timeline, (140, 200, Stopped), "stopped");
        assert_eq!(timeline.explain(&produce(at(200), Awaited::Nothing)).activity, Some("long"));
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
