//! Data directories of earlier format versions open whole. `cargo xtask fixtures` writes them.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use upgrade::bucket;
use upgrade::fixture::{self, Kind};

use crate::node::process::binary;

/// These were written before fixtures had a bucket.
const WITHOUT_BUCKET: [&str; 9] = ["v1", "v2", "v3", "v4", "v5", "v6", "v7", "v8", "v9"];

fn folders() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    let with_bucket = ["v9-0.3", "v10", "v11", "v12", "v13", "v13-0.4", "v14", "v14-0.5", "v15"];
    for name in WITHOUT_BUCKET.into_iter().chain(with_bucket) {
        assert!(root.join(name).is_dir(), "fixtures are never removed, but {name} is missing");
    }
    root.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn buckets() -> impl Iterator<Item = PathBuf> {
    let has_bucket = |folder: &PathBuf| !WITHOUT_BUCKET.iter().any(|name| folder.ends_with(name));
    folders().into_iter().filter(has_bucket).map(|folder| folder.join(bucket::ARCHIVE))
}

fn check_all<E: Display>(
    archives: impl Iterator<Item = PathBuf>,
    check: impl Fn(&Path, &Path) -> Result<(), E>,
) {
    for archive in archives {
        check(binary(), &archive)
            .unwrap_or_else(|error| panic!("{}: {error:#}", archive.display()));
    }
}

fn open_all(kind: Kind) {
    let archives = folders().into_iter().map(|folder| kind.archive(&folder));
    check_all(archives, |binary, archive| fixture::open(binary, kind, archive));
}

#[test]
fn a_node_reads_and_continues_an_older_bucket() {
    check_all(buckets(), bucket::open);
}

#[test]
fn an_older_backup_is_restored_whole() {
    check_all(buckets(), bucket::restore);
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

#[test]
fn a_cluster_with_two_drives_opens_older_extents_and_lost_ranges() {
    let has_drives = |folder: &PathBuf| {
        let name = folder.file_name().unwrap().to_str().unwrap();
        name[1..].split('-').next().unwrap().parse::<i16>().unwrap() >= fixture::DRIVES_VERSION_MIN
    };
    let kind = Kind::DRIVES_KILLED;
    let archives = folders().into_iter().filter(has_drives).map(|folder| kind.archive(&folder));
    check_all(archives, |binary, archive| fixture::open(binary, kind, archive));
}
