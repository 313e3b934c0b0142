//! Validates batches, assigns their offsets and proposes them to Raft.

pub(crate) mod appender;
pub(crate) mod check;
mod condition;
pub(crate) mod large_batch;
mod placement;
mod queue;
mod rules;
pub(crate) mod stopwatch;
#[cfg(test)]
mod tests;
pub(crate) mod times;
pub(crate) mod validation;
