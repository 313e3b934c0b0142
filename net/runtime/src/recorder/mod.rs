//! The flight recorder: what was slow on a shard, and why.
//!
//! The executor reports the pauses of the shard's thread, and other crates report their waits for a
//! drive, their background work and their slow produces. A short timeline of pauses and waits
//! explains each produce, and a longer history keeps the worst entries of each second.

mod causes;
mod entries;
mod history;
mod shard;
#[cfg(not(simulation))]
mod stops;
mod timeline;

pub use causes::{Cause, Times};
pub use entries::{Awaited, Event, EventKind, Produce, Span};
pub use history::Excerpt;
pub use shard::{Timer, excerpt, is_idle, record, record_produce, record_writer_delay, slow_span};
#[cfg(not(simulation))]
pub use stops::{detect_stops, last_stop};
