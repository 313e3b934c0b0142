//! Reads batches, looks up offsets and wakes waiting fetches.

pub(crate) mod aborted;
pub(crate) mod budget;
pub(crate) mod cold_reader;
pub(crate) mod fallback;
pub(crate) mod found_offset;
pub(crate) mod log_tail;
pub(crate) mod lookups;
pub(crate) mod part;
mod prefetch;
pub(crate) mod reader;
pub(crate) mod segment_errors;
pub(crate) mod stored_read;
pub(crate) mod strays;
pub(crate) mod subscriptions;
#[cfg(test)]
mod tests;
mod timestamps;
