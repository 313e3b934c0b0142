//! Which groups this shard leads, and the log start offsets that a leader proposes.

mod elections;
pub(crate) mod log_start;
pub(crate) mod tracker;
