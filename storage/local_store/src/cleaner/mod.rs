//! Log compaction: only the newest record of each key is retained (`cleanup.policy=compact`).
//!
//! This module is the pure part: it tracks the newest offset of each key ([`OffsetMap`]) and
//! filters batches ([`BatchFilter`]). [`Log::compact`](crate::log::Log::compact) does the I/O: it
//! reads closed segments twice, writes `.cleaned` files, and swaps them in.
//!
//! The rules are those of Kafka's `Cleaner`, `MemoryRecords.filterTo` and `SkimpyOffsetMap`, with
//! two differences: unchanged segments are not rewritten, and a tombstone or transaction marker is
//! retained while another replica may need it.

mod batch_filter;
mod offset_map;
mod transactions;

pub use batch_filter::{BatchFilter, Kept, Tombstone, empty_batch, trimmed_batch};
pub use offset_map::OffsetMap;
pub use transactions::AbortedBatches;
