//! `cargo xtask bench`: the load generator and its scenarios, always as a release build.

use crate::step;
use anyhow::Result;

pub fn run(args: &[String]) -> Result<bool> {
    // Built separately: together with the benches, the broker would get their features and be
    // rebuilt.
    step::must(step::cargo().args(["build", "--release", "--package", "millrace"]))?;
    let mut benches = step::cargo();
    benches.args(["run", "--quiet", "--release", "--package", "benches", "--"]).args(args);
    benches.env("MILLRACE_BIN", step::target_dir().join("release/millrace"));
    step::succeeds(&mut benches)
}
