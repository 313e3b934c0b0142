//! Tests that count what requests cost on a node without faults: messages between shards,
//! partition reads and WAL syncs. `--nocapture` prints the counts.

mod fetches;
mod node;
mod syncs;
