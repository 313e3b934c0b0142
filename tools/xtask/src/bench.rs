//! `cargo xtask bench`: builds the broker and the load generator, and runs the scenarios.
//!
//! Both use the profile `dist`, from which figures are published, unless `--profile NAME` selects
//! another one. Other arguments go to `benches`, except `--c-client`. If `--against` names a
//! release or a commit, that is built with the same profile.

use crate::dist::{LIBRARY_PROFILE, Library};
use crate::{broker, releases, step};
use anyhow::{Context, Result, ensure};

const GLOMMIO_VARIABLE: &str = "MILLRACE_GLOMMIO_BIN";

pub fn run(args: &[String]) -> Result<bool> {
    let (profiles, args) = step::take_option(args, "--profile")?;
    let profile = profiles.last().map_or(broker::DIST, String::as_str);
    let (baselines, args) = step::take_option(&args, "--against")?;
    let has = |option: &str| args.iter().any(|arg| arg.split('=').next() == Some(option));
    if has("--c-client") {
        ensure!(
            args.len() + baselines.len() == 1,
            "--c-client takes no other option than --profile"
        );
        return compare_c_client(profile);
    }
    let mut benches = step::cargo();
    benches.args(["run", "--quiet", "--profile", profile, "--package", "benches", "--"]);
    if has("--backends") && !has("--glommio-bin") && std::env::var_os(GLOMMIO_VARIABLE).is_none() {
        // Both builds have the same path, so this one is copied before the other replaces it.
        let built = broker::build(profile, &["--features", "glommio"])?;
        let glommio = built.with_file_name("millrace-glommio");
        std::fs::copy(&built, &glommio).context("cannot copy the glommio build")?;
        benches.env(GLOMMIO_VARIABLE, glommio);
    }
    for name in &baselines {
        let binary = match std::path::Path::new(name).is_file() || has("--help") {
            true => std::path::absolute(name)?,
            false => releases::build(name, profile)
                .with_context(|| format!("--against {name} names no file"))?,
        };
        benches.arg("--against").arg(binary);
    }
    if !["--bootstrap", "--redraw", "--list", "--help"].into_iter().any(has) {
        // The glommio build is not trained, so neither is the one that it is compared with.
        let binary = match has("--backends") && std::env::var_os(broker::BINARY_VARIABLE).is_none()
        {
            true => broker::build(profile, &[])?,
            false => broker::given_or_built(profile)?,
        };
        benches.env(broker::BINARY_VARIABLE, binary);
    }
    step::succeeds(benches.args(&args))
}

/// Runs `tools/c_bench`. The profile is the broker's; both loads have that of the C library.
fn compare_c_client(profile: &str) -> Result<bool> {
    let broker = broker::given_or_built(profile)?;
    let work = step::target_dir().join("c-bench");
    if work.exists() {
        std::fs::remove_dir_all(&work)?;
    }
    std::fs::create_dir_all(&work)?;
    let library = Library::build(&work)?;
    let mut bench = step::cargo();
    bench.args(["run", "--quiet", "--profile", LIBRARY_PROFILE, "--package", "c_bench", "--"]);
    step::succeeds(bench.arg(broker).arg(library.shared()))
}
