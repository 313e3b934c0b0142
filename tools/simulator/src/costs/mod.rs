//! Tests that count what requests cost on a node without faults: messages between shards,
//! partition reads, WAL syncs and time on a busy drive. `--nocapture` prints the counts.

mod busy_drive;
mod distant_store;
mod extents;
mod fetches;
mod hosts;
mod large_host;
mod node;
mod ordinary_batches;
mod several_drives;
mod slow_links;
mod syncs;
