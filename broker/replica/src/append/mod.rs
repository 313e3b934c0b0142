//! Validates batches, assigns their offsets and proposes them to Raft.

pub(crate) mod appender;
pub(crate) mod check;
pub(crate) mod claims;
mod condition;
mod holders;
pub(crate) mod large_batch;
mod placement;
mod queue;
mod rules;
pub(crate) mod stopwatch;
#[cfg(test)]
mod tests;
pub(crate) mod times;
pub(crate) mod validation;
