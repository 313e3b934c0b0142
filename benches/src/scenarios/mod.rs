//! The scenarios, numbered as in `docs/benchmarks.md`.

mod acls;
mod catch_up;
mod cold_start;
mod console_search;
mod curve;
mod encryption;
mod failover;
mod fan_out;
mod full_fetch;
mod groups;
mod ingest;
mod large_batches;
mod large_requests;
mod list;
mod many_groups;
mod many_partitions;
mod many_producers;
mod many_topics;
mod memory;
mod moves;
mod own_node;
mod paced;
mod ping;
mod registry;
mod rejoin;
mod scrape;
mod share_group;
mod stage;
mod stalls;
mod transactions;
mod unbatched;
mod warm_up;

pub use list::{OWN, SHARED, run_own, run_shared, title};
pub use stage::{Settings, Stage};
pub use warm_up::warm_up;
