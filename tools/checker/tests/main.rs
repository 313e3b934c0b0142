//! Integration tests of `checker`, in one binary: each further binary costs a link step.

mod anomalies;
mod compaction;
mod lines;
mod transactions;
