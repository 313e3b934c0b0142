//! Tests of the built `compat` that start no broker.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it starts processes")]

use std::process::Command;

fn list(options: &[String]) -> Vec<String> {
    let output = Command::new(env!("CARGO_BIN_EXE_compat")).arg("--list").args(options).output();
    String::from_utf8(output.unwrap().stdout).unwrap().lines().map(str::to_owned).collect()
}

/// `.ci/run` divides the stage `compat` into parts in this way.
#[test]
fn every_line_of_the_list_selects_its_suite() {
    let suites = list(&[]);
    assert!(suites.iter().any(|name| name == "java"), "{suites:?}");
    for name in &suites {
        assert!(list(&[format!("--only={name}")]).contains(name), "{name}");
    }
}
