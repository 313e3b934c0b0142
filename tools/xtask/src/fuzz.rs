//! `cargo xtask fuzz`: runs the targets of `tools/fuzz` under libFuzzer, on stable Rust.
//!
//! The corpus and any crashing input stay in `target/fuzz/TARGET`.

use crate::step;
use anyhow::{Context, Result};

const TARGETS: [&str; 8] =
    ["guard", "produce", "fetch", "batch", "peer", "sasl", "jaas", "keystore"];
const COVERAGE: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";

#[derive(clap::Args)]
pub struct Args {
    /// The targets to run, all at the same time (default: all)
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
    build.args(["build", "--manifest-path", "tools/fuzz/libfuzzer/Cargo.toml", "--target", host]);
    step::must(build.arg("--target-dir").arg(&dir).env("RUSTFLAGS", COVERAGE))?;
    let mut running = Vec::new();
    for name in TARGETS {
        if !args.targets.is_empty() && !args.targets.iter().any(|wanted| wanted == name) {
            continue;
        }
        let (home, log) = (dir.join(name), dir.join(format!("{name}.log")));
        std::fs::create_dir_all(home.join("corpus"))?;
        let mut fuzzer = step::command(dir.join(host).join("debug/fuzz-runner"));
        fuzzer.current_dir(home).env("FUZZ_TARGET", name).env("FUZZ_CORPUS", "corpus");
        fuzzer.args(["corpus", "-timeout=60", &format!("-max_total_time={}", args.seconds)]);
        running.push((name, fuzzer.stderr(std::fs::File::create(&log)?).spawn()?, log));
    }
    let (total, mut failed) = (running.len(), 0);
    for (name, mut fuzzer, log) in running {
        let is_clean = fuzzer.wait()?.success();
        let text = String::from_utf8_lossy(&std::fs::read(&log)?).into_owned();
        match is_clean {
            true => println!("{name}: {}", text.lines().last().context("an empty log")?),
            false => println!("FAILED: {name}; see {}", log.display()),
        }
        failed += usize::from(!is_clean);
    }
    println!("{} passed, {failed} failed", total - failed);
    Ok(failed == 0)
}
