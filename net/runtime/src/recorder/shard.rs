//! The recorder of the calling thread. Simulated shards share one, which nothing reads.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use super::entries::{Event, EventKind, Produce, Span};
use super::history::{Excerpt, History, SLOW_MIN};
use crate::time::Instant;

/// Shorter events explain too little of a slow produce.
const EVENT_MIN: Duration = Duration::from_micros(250);

thread_local! {
    static HISTORY: RefCell<History> = RefCell::default();
    /// A recent pause since which no produce has completed.
    static UNCLAIMED: Cell<Option<Span>> = const { Cell::new(None) };
}

/// Whether a request that is read at `time` probably arrived during `pause`. The longer that was,
/// the more other work the shard has to do first.
fn follows(pause: Span, time: Instant) -> bool {
    time - pause.end <= EVENT_MIN + pause.duration() / 8
}

/// Records an event that has just ended, unless it was short. Returns it with its final causes.
pub fn record(event: Event) -> Event {
    let span = event.span;
    if span.duration() < EVENT_MIN {
        return event;
    }
    if event.kind == EventKind::Pause {
        let longer = UNCLAIMED.get().filter(|it| it.duration() > span.duration());
        UNCLAIMED.set(longer.filter(|it| follows(*it, span.end)).or(Some(span)));
    }
    HISTORY.with_borrow_mut(|history| history.add_event(event))
}

/// The span of a produce that is completing, if it is slow. It does not read the clock.
///
/// A request has no time of arrival, so the first produce after a pause is taken to have waited in
/// its socket for all of it.
#[inline]
pub fn slow_span(received: Instant) -> Option<Span> {
    let pause = UNCLAIMED.take().filter(|pause| follows(*pause, received));
    let start = pause.map_or(received, |pause| pause.start.min(received));
    let span = Span { start, end: Instant::recent().max(received) };
    (span.end >= start + SLOW_MIN).then_some(span)
}

/// Records a produce for which [`slow_span`] has returned a span.
pub fn record_produce(produce: Produce) {
    HISTORY.with_borrow_mut(|history| history.add_produce(produce));
}

/// The slowest `limit` produces that overlap `window`, to `topic` or to any, and as many of the
/// longest events of each kind. They are in no order.
pub fn excerpt(window: Span, topic: Option<[u8; 16]>, limit: usize) -> Excerpt {
    HISTORY.with_borrow_mut(|history| history.excerpt(window, topic, limit))
}

/// Times an event. Work that fails or is cancelled before [`Timer::stop`] is not recorded.
#[must_use]
pub struct Timer(EventKind, &'static str, Instant);

impl Timer {
    /// Starts a wait for a drive.
    pub fn drive(activity: &'static str) -> Timer {
        Timer(EventKind::Drive, activity, Instant::now())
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
