//! Writes the checkpoints that release the WAL, and decides when to flush and checkpoint.

mod audit;
pub(crate) mod checkpointer;
pub(crate) mod flush_task;
pub(crate) mod log_state;
mod logs;
#[cfg(test)]
mod tests;
mod update;
