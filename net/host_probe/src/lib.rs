//! Measures a host's drives and CPUs without a broker, for `millrace check --measure` and the
//! benchmarks. Every probe blocks its thread.
#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, reason = "the probes measure the real host, outside shards")]

mod cpu;
mod drive;
mod scratch_file;

pub use cpu::{Pauses, pin_to};
pub use drive::{Limit, SYNC_INTERVAL, SyncedWrite, bandwidth, synced_writes};
pub use scratch_file::{PAGE_BYTES, ScratchFile};
