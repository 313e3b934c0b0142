//! Starts at which the claims do not show whether the node is the original.

use std::fs;

use protocol::ErrorCode;

use super::site::*;
use super::tiers::*;
use crate::node::records::{self, create};
use crate::node::requests::delete_records;
use crate::node::{Node, eventually};

fn trim(node: &Node, offset: i64) {
    let trimmed = delete_records(&mut node.connect(), "t", [0], offset, 30_000);
    assert_eq!(trimmed, [(ErrorCode::None, offset)]);
}

#[test]
fn an_unrecognized_backup_keeps_the_newer_segments_whose_offsets_it_has_trimmed() {
    for shared in [0, 10] {
        let site = Site::new();
        let (node, _log) = site.start("original");
        create(&node, "t", 1, &COLD);
        write(&mut node.connect(), 0..shared);
        wait_until_cold(&mut node.connect(), shared);
        let owners = site.directory().join("owners");
        assert!(node.stop().success());
        site.copy("original", "backup");
        site.copy(owners.to_str().unwrap(), "owners");
        let older = logs(&site.path("bucket"));

        let (node, _log) = site.start("original");
        write(&mut node.connect(), shared..30);
        wait_until_cold(&mut node.connect(), 30);
        node.kill();
        // As if the original had crashed before its next renewal.
        fs::remove_dir_all(&owners).unwrap();
        fs::rename(site.path("owners"), &owners).unwrap();
        let mut newer = logs(&site.path("bucket"));
        newer.retain(|part| !older.contains(part));

        // Two starts and a trim precede the backup's first look at the store.
        fs::rename(site.path("bucket"), site.path("away")).unwrap();
        let (node, _log) = site.start("backup");
        records::write(&node, "t", 0, 40, 10);
        trim(&node, shared + 40);
        assert!(node.stop().success());
        fs::rename(site.path("away"), site.path("bucket")).unwrap();

        let (node, _log) = site.start("backup");
        write(&mut node.connect(), shared + 40..60);
        wait_until_cold(&mut node.connect(), 60);
        trim(&node, 60);
        eventually("only the other history's segments are left", || {
            (logs(&site.path("bucket")) == newer).then_some(())
        });
        wait_for_problem(&node, "unknown-objects");
    }
}

#[test]
fn uploads_of_format_version_6_still_expire_after_the_upgrade() {
    let mut site = Site::new();
    site.settings.push("millrace.format.auto.finalize=false".to_owned());
    let (node, _log) = site.start("node");
    finalize(&node, 6);
    create(&node, "t", 1, &COLD);
    write(&mut node.connect(), 0..10);
    wait_until_cold(&mut node.connect(), 10);
    assert!(node.stop().success());

    site.settings.pop();
    let (node, _log) = site.start("node");
    trim(&node, 10);
    eventually("the deletion", || logs(&site.path("bucket")).is_empty().then_some(()));
}
