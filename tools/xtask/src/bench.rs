//! `cargo xtask bench`: the load generator and its scenarios, always as a release build.

use crate::step;
use anyhow::{Context, Result};

const GLOMMIO_VARIABLE: &str = "MILLRACE_GLOMMIO_BIN";

pub fn run(args: &[String]) -> Result<bool> {
    let has = |option: &str| args.iter().any(|arg| arg.split('=').next() == Some(option));
    let broker = step::target_dir().join("release/millrace");
    let mut benches = step::cargo();
    benches.args(["run", "--quiet", "--release", "--package", "benches", "--"]).args(args);
    benches.env("MILLRACE_BIN", &broker);
    if has("--backends") && !has("--glommio-bin") && std::env::var_os(GLOMMIO_VARIABLE).is_none() {
        // Both builds have the same path, so this one is copied before the other replaces it.
        let glommio = broker.with_file_name("millrace-glommio");
        build_broker(&["--features", "glommio"])?;
        std::fs::copy(&broker, &glommio).context("cannot copy the glommio build")?;
        benches.env(GLOMMIO_VARIABLE, glommio);
    }
    if !["--bootstrap", "--redraw"].into_iter().any(has) {
        build_broker(&[])?;
    }
    step::succeeds(&mut benches)
}

/// Built separately: together with the benches, the broker would get their features and be rebuilt.
fn build_broker(options: &[&str]) -> Result<()> {
    step::must(step::cargo().args(["build", "--release", "--package", "millrace"]).args(options))
}
