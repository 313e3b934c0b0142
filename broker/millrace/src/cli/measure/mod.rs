//! `millrace check --measure`: measures the drives and CPUs, and reports the latency and rate to
//! expect and the settings to change.
//!
//! `process` starts a worker, whose `session` admits each `directory` and runs the `probes`.
//! `advice` turns the resulting `figures` into findings.
#![allow(clippy::disallowed_methods, reason = "measures the real host; its shards serve nothing")]

mod advice;
mod directory;
mod figures;
mod probes;
mod process;
mod session;
#[cfg(test)]
mod tests;

pub(super) use process::inspect;
