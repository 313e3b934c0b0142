//! Tests of the built `xtask` on this repository.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it starts processes")]

use std::process::Command;

/// Returns whether the command succeeded, and its standard output.
fn xtask(args: &[&str]) -> (bool, String) {
    let cache = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_xtask"));
    let output = command.args(args).env("XDG_CACHE_HOME", cache.path()).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn a_release_needs_every_stage_and_every_earlier_release() {
    let (_, lists) = xtask(&["ci", "--list"]);
    let (has_passed, table) = xtask(&["release", "--status"]);
    assert!(!has_passed && table.contains("\n0 of "), "{table}");

    let listed = lists.lines().filter_map(|line| line.split_once(": "));
    let stages = listed.flat_map(|(_, stages)| stages.split(' '));
    for check in stages.chain(["chaos", "bench", "upgrade:0.1", "upgrade:0.5"]) {
        let has_row = [' ', ':'].iter().any(|end| table.contains(&format!("\n| {check}{end}")));
        assert!(has_row, "no {check} in\n{table}");
    }
}
