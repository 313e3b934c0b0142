//! Scripted losses of runs: large batches that the WAL only refers to.

mod stage;
mod surveys;
