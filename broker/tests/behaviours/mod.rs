//! What clients rely on and other makers' brokers got wrong, asked of a whole node over the wire: one file per subject.
//! `net/BEHAVIOURS.md` lists all of it, with what is proven elsewhere.

mod admin;
mod fetch;
mod fetch_sessions;
mod groups;
mod handshake;
mod metadata;
mod offsets;
mod produce;
mod questions;

use tempfile::TempDir;

use crate::node::Node;

/// A node on a fresh directory.
fn fresh(settings: &[&str]) -> (TempDir, Node) {
    let data = tempfile::tempdir().expect("a directory");
    let node = Node::start(data.path(), 2, settings);
    (data, node)
}
