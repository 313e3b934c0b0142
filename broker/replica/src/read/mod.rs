//! Reads batches, looks up offsets and wakes waiting fetches.

pub(crate) mod aborted;
mod budget;
pub(crate) mod cold_reader;
pub(crate) mod fallback;
pub(crate) mod found_offset;
pub(crate) mod lookups;
pub(crate) mod part;
pub(crate) mod reader;
pub(crate) mod segment_errors;
mod stored_read;
mod timestamps;
pub(crate) mod watcher;
