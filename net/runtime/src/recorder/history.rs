//! The worst entries of each second, for a fixed number of the seconds in which something was slow.
//!
//! A plain ring would hold only milliseconds of a busy shard. A second keeps one produce per topic
//! and one event per sort, so that bulk traffic does not hide a small topic. Its produces are
//! explained when it is over: few are left by then, and the pauses around them are known.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::causes::Times;
use super::entries::{Election, Event, EventKind, Explanation, Produce, Span, Throttle};
use super::timeline::Timeline;
use crate::time::Instant;

/// Shorter produces and events are not kept.
pub(super) const SLOW_MIN: Duration = Duration::from_millis(1);
const SECONDS_MAX: usize = 600;
/// The most produces of a second, the most throttles, and the most events.
pub(super) const ENTRIES_MAX: usize = 8;
/// Elections have a ring of their own, because a lost node causes one for many topics at once.
const ELECTIONS_MAX: usize = 2048;

/// Entries of the recorder.
#[derive(Debug, Default)]
pub struct Excerpt {
    /// The slowest produces, and the causes of each.
    pub produces: Vec<(Produce, Explanation)>,
    /// The longest elections.
    pub elections: Vec<Election>,
    /// The longest throttles.
    pub throttles: Vec<Throttle>,
    /// The longest events.
    pub events: Vec<Event>,
    /// The sum of all pauses, in whole seconds.
    pub paused: Times,
    /// The time of the oldest entry that the recorder still has.
    pub oldest: Option<Instant>,
}

#[derive(Default)]
pub(super) struct History {
    pub timeline: Timeline,
    /// Each with the time at which it began.
    seconds: VecDeque<(Instant, Excerpt)>,
    /// One for each topic of a Raft group.
    elections: VecDeque<Election>,
}

/// Lets `new` replace a shorter entry: its rival if it has one, or else any if the list is full.
fn keep<T>(list: &mut Vec<T>, new: T, is_rival: impl Fn(&T) -> bool, rank: fn(&T) -> Duration) {
    let is_full = list.len() == ENTRIES_MAX;
    let replaced = match list.iter().position(is_rival) {
        Some(rival) => list.get_mut(rival),
        None if is_full => list.iter_mut().min_by_key(|it| rank(it)),
        None => return list.push(new),
    };
    if let Some(old) = replaced.filter(|old| rank(old) < rank(&new)) {
        *old = new;
    }
}

fn longest<'a, T: Copy + 'a>(
    entries: impl Iterator<Item = &'a T>,
    (window, limit): (Span, usize),
    span: fn(&T) -> Span,
) -> Vec<T> {
    let mut within = Vec::from_iter(entries.filter(|it| !span(it).overlap(window).is_zero()));
    if limit < within.len() {
        within.select_nth_unstable_by_key(limit, |it| Reverse(span(it).duration()));
    }
    within.into_iter().take(limit).copied().collect()
}

impl History {
    /// Adds an event that has just ended, and returns it as it is recorded.
    pub fn add_event(&mut self, mut event: Event) -> Event {
        match event.kind {
            EventKind::Pause => {
                self.timeline.add_pause(&mut event);
                self.second(event.span.end).paused.add_up_to(&event.times, Duration::MAX);
            }
            EventKind::Drive => self.timeline.add_wait(event.span),
            EventKind::Background => {}
        }
        // Even a short event ends the last second, before the timeline moves past that.
        let events = &mut self.second(event.span.end).events;
        if event.span.duration() >= SLOW_MIN {
            let is_rival = |it: &Event| match (it.kind, event.kind) {
                (EventKind::Pause, EventKind::Pause) => {
                    it.times.main_cause() == event.times.main_cause()
                }
                (EventKind::Pause | EventKind::Drive | EventKind::Background, _) => {
                    it.activity == event.activity
                }
            };
            keep(events, event, is_rival, |it| it.span.duration());
        }
        event
    }

    pub fn add_produce(&mut self, produce: Produce) {
        let produces = &mut self.second(produce.span.end).produces;
        let entry = (produce, Explanation::default());
        keep(produces, entry, |it| it.0.topic == produce.topic, |it| it.0.rank());
    }

    pub fn add_throttle(&mut self, throttle: Throttle) {
        let throttles = &mut self.second(throttle.span.start).throttles;
        keep(throttles, throttle, |it| it.topic == throttle.topic, |it| it.span.duration());
    }

    pub fn add_election(&mut self, election: Election) {
        if let Some(last) = self.elections.back_mut()
            && (last.topic, last.span.start) == (election.topic, election.span.start)
        {
            last.partitions += election.partitions;
            return;
        }

        if self.elections.len() == ELECTIONS_MAX {
            self.elections.pop_front();
        }
        self.elections.push_back(election);
    }

    /// The elections of `topic` or of all topics, with one entry for those that began together.
    fn elections_of(&self, topic: Option<[u8; 16]>) -> Vec<Election> {
        let mut by_start = BTreeMap::<_, Election>::new();
        for election in self.elections.iter().filter(|it| topic.is_none_or(|id| it.topic == id)) {
            by_start
                .entry((election.span.start, election.previous_leader))
                .and_modify(|first| first.partitions += election.partitions)
                .or_insert(*election);
        }
        by_start.into_values().collect()
    }

    fn second(&mut self, now: Instant) -> &mut Excerpt {
        if self.seconds.back().is_none_or(|(began, _)| now - *began >= Duration::from_secs(1)) {
            self.explain_last_second();
            if self.seconds.len() == SECONDS_MAX {
                self.seconds.pop_front();
            }
            self.seconds.push_back((now, Excerpt::default()));
        }
        &mut self.seconds.back_mut().expect("one was just added if there was none").1
    }

    fn explain_last_second(&mut self) {
        for (produce, explanation) in
            self.seconds.back_mut().into_iter().flat_map(|it| &mut it.1.produces)
        {
            *explanation = self.timeline.explain(produce);
        }
    }

    /// Up to `limit` entries of each kind that overlap `window`.
    pub fn excerpt(&mut self, window: Span, topic: Option<[u8; 16]>, limit: usize) -> Excerpt {
        self.explain_last_second();
        let first = self.seconds.partition_point(|it| it.0 + Duration::from_secs(1) < window.start);
        let seconds = self.seconds.range(first..);
        let mut paused = Times::default();
        for (_, second) in seconds.clone().take_while(|it| it.0 <= window.end) {
            paused.add_up_to(&second.paused, Duration::MAX);
        }
        let produces = seconds.clone().flat_map(|it| &it.1.produces);
        let produces = produces.filter(|it| topic.is_none_or(|topic| it.0.topic == topic));
        let events = [EventKind::Pause, EventKind::Drive, EventKind::Background].map(|kind| {
            let events = seconds.clone().flat_map(|it| &it.1.events);
            longest(events.filter(|it| it.kind == kind), (window, limit), |it| it.span)
        });
        let produces = longest(produces, (window, limit), |it| it.0.span);
        let throttles = seconds.flat_map(|it| &it.1.throttles);
        let throttles = throttles.filter(|it| topic.is_none_or(|topic| it.topic == topic));
        Excerpt {
            produces,
            elections: longest(self.elections_of(topic).iter(), (window, limit), |it| it.span),
            throttles: longest(throttles, (window, limit), |it| it.span),
            events: events.concat(),
            paused,
            oldest: self.seconds.front().map(|it| it.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Awaited, Cause, Stages};
    use super::*;

    fn span(start_ms: u64, end_ms: u64) -> Span {
        Span::from_nanos(start_ms * 1_000_000, end_ms * 1_000_000)
    }

    fn produce(topic: u8, span: Span) -> Produce {
        Produce {
            topic: [topic; 16],
            partition: 0,
            offset: None,
            received: span.start,
            span,
            stages: Stages::immediate(span.start),
            awaited: Awaited::Drive,
        }
    }

    fn write(history: &mut History, topic: u8, span: Span) {
        history.add_event(Event::new(EventKind::Drive, "WAL write", span, 0));
        history.add_produce(produce(topic, span));
    }

    #[test]
    fn a_produce_that_queued_behind_a_slow_one_does_not_displace_it() {
        let mut history = History::default();
        write(&mut history, 1, span(0, 100));
        let mut queued = produce(1, span(0, 102));
        queued.stages.connection.earlier_requests_ns = 100_000_000;
        queued.stages.connection.follows_produces = true;
        history.add_produce(queued);
        assert_eq!(history.excerpt(span(0, 200), None, 5).produces[0].0.span, span(0, 100));
    }

    #[test]
    fn an_election_is_listed_once_and_is_found_by_each_of_its_topics() {
        let mut history = History::default();
        for (topic, partition) in (0..20).flat_map(|topic| [(topic, 0), (topic, 1)]) {
            history.add_election(Election {
                topic: [topic; 16],
                partition,
                partitions: 1,
                previous_leader: 3,
                span: span(0, 150),
            });
        }
        let mut partitions = |topic| {
            let elections = history.excerpt(span(0, 200), topic, 5).elections;
            Vec::from_iter(elections.iter().map(|it| it.partitions))
        };
        assert_eq!(partitions(None), [40]);
        assert_eq!(partitions(Some([19; 16])), [2]);
        assert!(partitions(Some([20; 16])).is_empty());
    }

    #[test]
    fn a_flood_of_slower_produces_hides_neither_a_small_topic_nor_its_cause() {
        let mut history = History::default();
        write(&mut history, 1, span(0, 2));
        (1..50_000).for_each(|at| write(&mut history, 2, span(10 * at, 10 * at + 9)));
        let small = history.excerpt(span(0, 600_000), Some([1; 16]), 5).produces;
        assert!(matches!(small[..], [(_, it)] if it.times[Cause::Drive] == 2_000_000), "{small:?}");
        let all = history.excerpt(span(0, 600_000), None, 5);
        assert_eq!(Vec::from_iter(all.produces.iter().map(|it| it.0.topic[0])), [2; 5]);
    }

    #[test]
    fn the_history_is_bounded_and_drops_its_oldest_seconds() {
        let mut history = History::default();
        for (second, topic) in (0..1_000).flat_map(|second| (0..20).map(move |it| (second, it))) {
            write(&mut history, topic, span(1_000 * second, 1_000 * second + 5));
        }
        let mut count = |window| history.excerpt(window, None, usize::MAX).produces.len();
        assert_eq!(count(span(0, 1_000_000)), SECONDS_MAX * ENTRIES_MAX);
        assert_eq!([count(span(0, 399_000)), count(span(500_000, 500_001))], [0, ENTRIES_MAX]);
    }
}
