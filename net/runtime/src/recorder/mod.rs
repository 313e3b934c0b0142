//! The flight recorder: what was slow on a shard, and why.
//!
//! The executor reports the pauses of the shard's thread, and other crates report their waits for a
//! drive, their background work, elections, throttles and their slow produces. A produce is
//! explained from its timed stages and a short timeline of pauses and waits; time that neither
//! covers has no cause. A longer history keeps the worst entries of each second.

mod causes;
mod entries;
mod history;
mod shard;
mod stages;
#[cfg(not(simulation))]
mod stops;
mod timeline;

pub use causes::{Cause, Times};
pub use entries::{Awaited, Election, Event, EventKind, Explanation, Produce, Span, Throttle};
pub use history::Excerpt;
pub use shard::{
    Timer, excerpt, is_idle, record, record_election, record_produce, record_throttle,
    record_writer_delay, slow_span,
};
pub use stages::{AppendWaits, ConnectionWaits, Stages};
#[cfg(not(simulation))]
pub use stops::{detect_stops, last_stop};
