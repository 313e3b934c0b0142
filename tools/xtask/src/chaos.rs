//! `cargo xtask chaos`: builds the release binary and runs it under faults (`tools/chaos`).

use crate::step;
use anyhow::Result;

pub fn run(args: &[String]) -> Result<bool> {
    // Skip the build if the caller supplies a binary.
    let binary = match std::env::var_os("MILLRACE_BIN") {
        Some(binary) => binary.into(),
        None => {
            step::must(step::cargo().args(["build", "--release", "--package", "millrace"]))?;
            step::target_dir().join("release/millrace")
        }
    };
    let mut chaos = step::cargo();
    chaos.args(["run", "--quiet", "--package", "chaos", "--"]).args(args);
    step::succeeds(chaos.env("MILLRACE_BIN", binary))
}
