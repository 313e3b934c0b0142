//! Integration tests of `storage`, in one binary: each further binary costs a link step.

mod compacted;
mod compaction;
mod compaction_corruption;
mod compaction_cost;
mod corruption;
mod derived_files;
#[cfg(simulation)]
mod dir_batches;
mod erasure;
mod idle_files;
mod kafka_files;
mod log_model;
#[cfg(simulation)]
mod lost_batches;
mod misread_length;
mod model;
mod read_cache;
mod repair;
mod reset;
mod scratch;
mod scrub;
#[cfg(simulation)]
mod simulated_disk;
mod surplus;
mod sync_together;
mod transactions;
mod wal_crash;
#[cfg(simulation)]
mod wal_erasure;
#[cfg(simulation)]
mod wal_files;
mod wal_packing;
mod wal_staging;
#[cfg(simulation)]
mod wal_zeros;
