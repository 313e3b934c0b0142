//! Mirrors batches. The shard that leads a mirror partition fetches it from the source's leader.
//!
//! [`Fetchers`] (per link and shard) finds the source's leaders, and runs one fetcher per source
//! broker. `position.rs` decides what a response means for a partition, and does no I/O.

mod cursor;
mod fetcher;
mod fetchers;
mod lost_markers;
mod position;
mod session;

pub(crate) use fetchers::Fetchers;
pub(crate) use position::is_compacted;
