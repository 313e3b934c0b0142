//! The socket's file: its mode, its removal, and paths that cannot be used.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{UnixListener, UnixStream};

use super::site::Site;
use crate::node::place::sentence;
use crate::node::process::rejected;

#[test]
fn the_socket_is_private_unless_it_is_opened_and_a_stop_removes_it() {
    let site = Site::new();
    let opened = |access| format!("millrace.socket.access={access}");
    for (lines, mode) in
        [(String::new(), 0o600), (opened("group"), 0o660), (opened("everyone"), 0o666)]
    {
        let node = site.start(&lines);
        assert_eq!(site.socket.metadata().unwrap().mode() & 0o777, mode);
        let _idle = site.connect();
        assert!(node.stop().success());
        assert!(!site.socket.exists());
    }
}

#[test]
fn a_node_replaces_the_socket_that_a_killed_one_has_left() {
    let site = Site::new();
    site.start("").kill();
    assert!(site.socket.exists());
    let _node = site.start("");
    assert_eq!(site.client().live_nodes().unwrap().len(), 1);
}

/// Both `start` and `check` must report `words`.
fn assert_rejected(site: &Site, lines: &str, words: &str) {
    let message = sentence(rejected(site.command("start", lines)));
    assert!(message.contains(words), "{message}");
    let check = site.command("check", lines).output().unwrap();
    let report = String::from_utf8_lossy(&check.stdout);
    assert!(!check.status.success() && report.contains(&message), "{report}");
}

#[test]
fn the_socket_of_another_process_stays() {
    let site = Site::new();
    let _other = UnixListener::bind(&site.socket).unwrap();
    assert_rejected(&site, "", "socket of listener LOCAL is in use");
    UnixStream::connect(&site.socket).unwrap();
}

#[test]
fn a_path_that_cannot_be_a_socket_stops_the_start() {
    let site = Site::new();
    fs::write(&site.socket, "letter").unwrap();
    assert_rejected(&site, "", "exists and is not a socket");
    assert_eq!(fs::read(&site.socket).unwrap(), b"letter");
    let at = |name: &str| format!("listeners=LOCAL://{}/{name}", site.dir.path().display());
    assert_rejected(&site, &at("missing/socket"), "in a directory that does not exist");
    assert_rejected(&site, &at(&"x".repeat(108)), "may have 107");
}

#[test]
fn the_socket_may_be_in_a_data_directory_that_does_not_exist_yet() {
    let site = Site::new();
    let lines = format!("listeners=LOCAL://{}/data/socket", site.dir.path().display());
    let is_checked = || site.command("check", &lines).output().unwrap().status.success();
    assert!(is_checked());
    site.start(&lines).kill();
    let _node = site.start(&lines);
    assert!(is_checked());
}
