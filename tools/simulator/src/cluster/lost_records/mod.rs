//! Scripted losses of runs: large batches that the WAL only refers to.

mod ranges;
mod script;
mod stage;
mod surveys;
