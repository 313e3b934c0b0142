//! Behaviours that clients rely on and other brokers got wrong, tested against a whole node over
//! the wire, one file per subject. `docs/internals/behaviours.md` lists them all, including those
//! tested elsewhere.

mod admin;
mod fetch;
mod fetch_sessions;
mod groups;
mod handshake;
mod metadata;
mod offsets;
mod partition_requests;
mod produce;

use tempfile::TempDir;

use crate::node::Node;

/// A node on a fresh directory.
fn fresh(settings: &[&str]) -> (TempDir, Node) {
    let data = tempfile::tempdir().expect("a directory");
    let node = Node::start(data.path(), 2, settings);
    (data, node)
}
