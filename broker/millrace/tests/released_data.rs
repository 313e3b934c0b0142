//! Data directories of earlier format versions open whole. `cargo xtask fixtures` writes them.

use std::path::Path;

use upgrade::fixture::{self, Kind};

use crate::node::process::binary;

/// Opens the fixture of every version.
fn open_all(kind: Kind) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    let versions = std::fs::read_dir(&folder).unwrap().count() as i16;
    assert!(versions >= 2, "fixtures are never removed");
    for archive in (1..=versions).map(|version| kind.archive(&folder, version)) {
        if let Err(error) = fixture::open(binary(), kind, &archive) {
            panic!("{}: {error:#}", archive.display());
        }
    }
}

#[test]
fn a_single_node_opens_older_data_after_a_clean_stop() {
    open_all(Kind::SINGLE_STOPPED);
}

#[test]
fn a_single_node_opens_older_data_after_a_kill() {
    open_all(Kind::SINGLE_KILLED);
}

#[test]
fn a_cluster_opens_older_data_after_a_clean_stop() {
    open_all(Kind::CLUSTER_STOPPED);
}

#[test]
fn a_cluster_opens_older_data_after_a_kill() {
    open_all(Kind::CLUSTER_KILLED);
}
