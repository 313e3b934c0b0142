//! The command line of the benchmarks, as far as it starts no broker.

use std::process::{Command, Output};

fn benches(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_benches")).args(words).output().unwrap()
}

#[test]
fn options_that_a_run_would_ignore_are_rejected() {
    for (words, named) in [
        (&["--trading", "--partitions", "3"][..], "--partitions"),
        (&["--trading", "--headline"], "--headline"),
        (&["--busy"], "--scenario"),
        (&["--polls"], "--scenario"),
        (&["--stack", "unix"], "--trading"),
        (&["--steady-seconds", "1"], "--trading"),
    ] {
        let output = benches(&[words, &["--scenario", "0"]].concat());
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && error.contains(named), "{words:?}: {error}");
    }
}
