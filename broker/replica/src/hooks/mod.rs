//! How the data path calls the layers above it without naming them.
//!
//! The hooks with one caller are beside it: `append/check.rs`, `read/cold_reader.rs` and
//! `read/fallback.rs`.

pub(crate) mod cluster_events;
pub(crate) mod cold_logs;
pub(crate) mod hook;
pub(crate) mod observers;
