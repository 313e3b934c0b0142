//! The largest and most expansive legal requests, against a node with a small memory budget.

mod access_state;
mod bodies;
mod every_api;
mod listings;

use tempfile::TempDir;

use crate::node::{Node, memory_peak_kib};

fn start(budget_mib: u64, shards: usize) -> (Node, TempDir) {
    start_with(budget_mib, shards, &[])
}

fn start_with(budget_mib: u64, shards: usize, more: &[&str]) -> (Node, TempDir) {
    let data = tempfile::tempdir().expect("a directory");
    let budget = format!("millrace.memory.bytes={}", budget_mib << 20);
    let settings = [
        budget.as_str(),
        "auto.create.topics.enable=false",
        "offsets.topic.num.partitions=2",
        "transaction.state.log.num.partitions=2",
    ];
    (Node::start(data.path(), shards, &[&settings[..], more].concat()), data)
}

fn assert_within_budget(node: &Node, budget_mib: u64, after: &str) {
    let peak_mib = memory_peak_kib(node) >> 10;
    assert!(peak_mib <= budget_mib / 4 * 5, "{peak_mib} MiB were resident after {after}");
}
