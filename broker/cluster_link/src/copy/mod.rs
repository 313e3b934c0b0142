//! Copies batches. The shard that leads a mirror partition fetches it from the source's leader.
//!
//! A [`Copier`] per link and shard finds the source's leaders, and runs one fetcher per source
//! broker. `position.rs` decides what a response means for a partition, and does no I/O.

mod copier;
mod cursor;
mod fetcher;
mod lost_markers;
mod position;
mod session;

pub(crate) use copier::Copier;
