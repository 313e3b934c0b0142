//! The recorder of the calling thread. Simulated shards share one, which nothing reads.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use super::entries::{Election, Event, EventKind, Produce, Span, Throttle};
use super::history::{ENTRIES_MAX, Excerpt, History, SLOW_MIN};
use crate::time::Instant;

/// Shorter events explain too little of a slow produce.
const EVENT_MIN: Duration = Duration::from_micros(250);
/// A shard is idle once it has had no produce and no write for this long.
const IDLE_AFTER: Duration = Duration::from_secs(10);

thread_local! {
    static IDLE_AT: Cell<Instant> = const { Cell::new(Instant::from_nanos(0)) };
    static HISTORY: RefCell<History> = RefCell::default();
    /// A pause during which the requests that are read now may have arrived.
    static LAST_PAUSE: Cell<Option<Span>> = const { Cell::new(None) };
    /// The topics with a produce that has completed since that pause.
    static CLAIMS: RefCell<Vec<[u8; 16]>> = const { RefCell::new(Vec::new()) };
}

/// Whether a request that is read at `time` probably arrived during `pause`. The longer that was,
/// the more other work the shard has to do first.
fn follows(pause: Span, time: Instant) -> bool {
    time - pause.end <= EVENT_MIN + pause.duration() / 8
}

/// Whether no record has passed this shard lately, so that a pause is unlikely to delay one.
pub fn is_idle(now: Instant) -> bool {
    now >= IDLE_AT.get()
}

/// Records an event that has just ended, unless it was short. Returns it with its final causes.
pub fn record(event: Event) -> Event {
    let span = event.span;
    if span.duration() < EVENT_MIN {
        return event;
    }
    let outweighs = |it: Span| it.duration() > span.duration() && follows(it, span.end);
    if event.kind == EventKind::Pause && !LAST_PAUSE.get().is_some_and(outweighs) {
        LAST_PAUSE.set(Some(span));
        CLAIMS.with_borrow_mut(Vec::clear);
    }
    HISTORY.with_borrow_mut(|history| history.add_event(event))
}

/// Records a part of a write in which the writing thread waited for a CPU, not for the drive.
pub fn record_writer_delay(delay: Span) {
    HISTORY.with_borrow_mut(|history| history.timeline.add_writer_delay(delay));
}

/// The span of a produce that is completing, if it is slow. It does not read the clock.
///
/// A request has no time of arrival, so a topic's first produce after a pause is taken to have
/// waited in its socket for all of it.
#[inline]
pub fn slow_span(received: Instant, topic: &[u8; 16]) -> Option<Span> {
    IDLE_AT.set(received + IDLE_AFTER);

    let pause = LAST_PAUSE.get().filter(|pause| claim(*pause, received, topic));
    let start = pause.map_or(received, |pause| pause.start.min(received));
    let span = Span { start, end: Instant::recent().max(received) };
    (span.end >= start + SLOW_MIN).then_some(span)
}

fn claim(pause: Span, received: Instant, topic: &[u8; 16]) -> bool {
    CLAIMS.with_borrow_mut(|claims| {
        let is_open = follows(pause, received) && claims.len() < ENTRIES_MAX;
        LAST_PAUSE.set(is_open.then_some(pause));
        let is_first = is_open && !claims.contains(topic);
        claims.extend(is_first.then_some(*topic));
        is_first
    })
}

/// Records a produce for which [`slow_span`] has returned a span.
pub fn record_produce(produce: Produce) {
    HISTORY.with_borrow_mut(|history| history.add_produce(produce));
}

/// Records that this shard has begun to serve partitions which another leader served before.
pub fn record_election(election: Election) {
    HISTORY.with_borrow_mut(|history| history.add_election(election));
}

/// Records a throttle. A client that obeys it sends nothing meanwhile, so no produce is slow.
pub fn record_throttle(throttle: Throttle) {
    HISTORY.with_borrow_mut(|history| history.add_throttle(throttle));
}

/// The longest `limit` entries of each kind that overlap `window`, in no order. Produces, elections
/// and throttles are those of `topic`, if one is given.
pub fn excerpt(window: Span, topic: Option<[u8; 16]>, limit: usize) -> Excerpt {
    HISTORY.with_borrow_mut(|history| history.excerpt(window, topic, limit))
}

/// Times an event. Work that fails or is cancelled before [`Timer::stop`] is not recorded.
#[must_use]
pub struct Timer(EventKind, &'static str, Instant);

impl Timer {
    /// Starts a wait for a drive.
    pub fn drive(activity: &'static str) -> Timer {
        let now = Instant::now();
        IDLE_AT.set(now + IDLE_AFTER);
        Timer(EventKind::Drive, activity, now)
    }

    /// Starts background work.
    pub fn background(activity: &'static str) -> Timer {
        Timer(EventKind::Background, activity, Instant::now())
    }

    /// Records the event, which wrote `bytes`, and returns how long it took.
    pub fn stop(self, bytes: u64) -> Duration {
        let Timer(kind, activity, start) = self;
        record(Event::new(kind, activity, Span { start, end: Instant::now() }, bytes))
            .span
            .duration()
    }
}

#[cfg(all(test, not(simulation)))]
mod tests {
    use super::*;

    #[test]
    fn the_first_produce_of_each_topic_after_a_pause_includes_it() {
        let pause = Span::from_nanos(u64::MAX / 2, u64::MAX / 2 + 80_000_000);
        record(Event::new(EventKind::Pause, "task", pause, 0));
        let is_slow =
            |(ms, topic)| slow_span(pause.end + Duration::from_millis(ms), &[topic; 16]).is_some();
        assert_eq!([(0, 1), (1, 1), (2, 2), (50, 3)].map(is_slow), [true, false, true, false]);
    }
}
