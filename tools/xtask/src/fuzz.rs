//! `cargo xtask fuzz`: runs the targets of `tools/fuzz` under libFuzzer, on stable Rust.
//!
//! The corpus and any crashing input stay in `target/fuzz/TARGET`.

use crate::step;
use anyhow::{Context, Result};
use std::path::Path;

const TARGETS: [&str; 13] = [
    "guard",
    "produce",
    "fetch",
    "batch",
    "peer",
    "sasl",
    "jaas",
    "keystore",
    "avro",
    "protobuf",
    "jsonschema",
    "registry",
    "console",
];
const COVERAGE: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";

#[derive(clap::Args)]
pub struct Args {
    /// The targets to run, one per CPU at a time (default: all)
    #[arg(value_parser = TARGETS)]
    targets: Vec<String>,
    /// How long each target runs
    #[arg(long, default_value_t = 120)]
    seconds: u32,
}

pub fn run(args: &Args) -> Result<bool> {
    // With an explicit target, build scripts are not instrumented.
    let host = step::output(step::command("rustc").args(["--print", "host-tuple"]))?;
    let (host, dir) = (host.trim(), step::target_dir().join("fuzz"));
    let mut build = step::cargo();
    build.args(["build", "--manifest-path", "tools/fuzz-runner/Cargo.toml", "--target", host]);
    step::must(build.args(["--release", "--target-dir"]).arg(&dir).env("RUSTFLAGS", COVERAGE))?;
    let is_wanted =
        |name: &&str| args.targets.is_empty() || args.targets.iter().any(|it| it == name);
    let names: Vec<&str> = TARGETS.into_iter().filter(is_wanted).collect();
    let (runner, mut failed) = (dir.join(host).join("release/fuzz-runner"), 0);
    for batch in names.chunks(std::thread::available_parallelism()?.get()) {
        failed += run_together(&runner, &dir, batch, args.seconds)?;
    }
    println!("{} passed, {failed} failed", names.len() - failed);
    Ok(failed == 0)
}

/// The number of targets that failed.
fn run_together(runner: &Path, dir: &Path, names: &[&str], seconds: u32) -> Result<usize> {
    let mut running = Vec::new();
    for name in names {
        let (home, log) = (dir.join(name), dir.join(format!("{name}.log")));
        std::fs::create_dir_all(home.join("corpus"))?;
        let mut fuzzer = step::command(runner);
        fuzzer.current_dir(home).env("FUZZ_TARGET", name).env("FUZZ_CORPUS", "corpus");
        fuzzer.args(["corpus", "-timeout=60", &format!("-max_total_time={seconds}")]);
        running.push((name, fuzzer.stderr(std::fs::File::create(&log)?).spawn()?, log));
    }
    let mut failed = 0;
    for (name, mut fuzzer, log) in running {
        let is_clean = fuzzer.wait()?.success();
        let text = String::from_utf8_lossy(&std::fs::read(&log)?).into_owned();
        match is_clean {
            true => println!("{name}: {}", text.lines().last().context("an empty log")?),
            false => println!("FAILED: {name}; see {}", log.display()),
        }
        failed += usize::from(!is_clean);
    }
    Ok(failed)
}
