//! Profile-guided optimization of the `dist` build: build with counters, run benchmark scenarios,
//! and build again with the counts. See `docs/internals/building.md`.

use crate::{broker, host, step};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The arguments of each training run of `benches`. Code that none of them reaches is optimized for
/// size, so they cover the paths of large batches too.
const LOADS: [&str; 4] = [
    "--trading --scenario client-latency --stack shared-memory,unix,tcp --rate 1000,5000",
    "--trading --scenario client-latency --stack tcp --rate 1000,5000 --nodes 3",
    "--only millrace --durability synced --backlog-mb 64 \
     --scenario ingest,small-records,unbatched,fan-out,transactions,backlog,tls,compaction",
    "--only millrace --scenario ingest,unbatched --durability synced --nodes 3",
];
const COMMON_ARGUMENTS: &str =
    "--quick --seconds 1.5 --warm-up 1 --unprivileged --no-probes --no-idle-wait --port 21092";
/// With the benchmarks' endless polling, the idle loop would be the only hot code.
const SETTINGS: &str = "millrace.shards.spin.us=20";

/// The benchmarks kill their nodes, so the counters live in a mapped file (`%c`). LLVM cannot keep
/// value profiles there.
const MAPPED_COUNTERS: &str = "-Cllvm-args=-runtime-counter-relocation";
const NO_VALUE_PROFILES: &str = "-Cllvm-args=-disable-vp";

/// The host's target triple, and an `llvm-profdata` that reads this compiler's counters.
pub struct Tools {
    triple: String,
    profdata: PathBuf,
}

impl Tools {
    /// The error says what the host lacks.
    pub fn find() -> Result<Tools> {
        let rustc = |args: &[&str]| step::output(step::command("rustc").args(args));
        let version = rustc(&["-vV"])?;
        let libraries = PathBuf::from(rustc(&["--print", "target-libdir"])?.trim());
        let is_runtime =
            |it: fs::DirEntry| it.path().to_string_lossy().contains("profiler_builtins");
        ensure!(
            fs::read_dir(&libraries)?.flatten().any(is_runtime),
            "rustc has no profiler runtime"
        );
        for program in ["setpriv", "prlimit", "taskset"] {
            ensure!(host::on_path(program), "{program} is missing; install util-linux");
        }
        let has_cpu = |cpu| step::command("taskset").args(["-c", cpu, "true"]).output();
        let has_cpus =
            ["0", "1"].into_iter().all(|cpu| has_cpu(cpu).is_ok_and(|it| it.status.success()));
        ensure!(has_cpus, "the training needs CPUs 0 and 1");
        let major = llvm_major(&version).context("rustc does not use LLVM")?;
        let candidates = [
            libraries.with_file_name("bin").join("llvm-profdata"),
            format!("llvm-profdata-{major}").into(),
            "llvm-profdata".into(),
        ];
        let matches = |program: &PathBuf| {
            let output = step::command(program).arg("--version").output();
            output.is_ok_and(|it| llvm_major(&String::from_utf8_lossy(&it.stdout)) == Some(major))
        };
        let profdata = candidates.into_iter().find(matches).with_context(|| {
            format!("llvm-profdata {major} is missing; run `rustup component add llvm-tools`")
        })?;
        Ok(Tools { triple: rustc(&["--print", "host-tuple"])?.trim().to_owned(), profdata })
    }

    /// Returns the optimized binary. The training is repeated only if the broker has changed.
    pub fn build(&self, target: &Path, cargo_build: &dyn Fn() -> Command) -> Result<PathBuf> {
        let work = target.join("pgo");
        let profile = work.join("millrace.profdata");
        let counting =
            self.compile(cargo_build(), &work, &["-Cprofile-generate", MAPPED_COUNTERS])?;
        let modified = |path: &Path| fs::metadata(path).and_then(|it| it.modified()).ok();
        if modified(&profile) < modified(&counting) {
            self.train(&counting, &work, &profile).context(
                "the training failed; `cargo xtask build --profile dist` builds without it, and \
                 MILLRACE_BIN selects that binary",
            )?;
        }
        let optimized =
            self.compile(cargo_build(), &work, &[&format!("-Cprofile-use={}", profile.display())])?;
        // A rename, because the usual path may be a hard link into Cargo's cache.
        let (copy, folder) = (work.join("millrace"), target.join(broker::DIST));
        fs::copy(optimized, &copy)?;
        fs::create_dir_all(&folder)?;
        fs::rename(copy, folder.join("millrace"))?;
        Ok(folder.join("millrace"))
    }

    /// With an explicit target, the flags do not apply to build scripts and macros.
    fn compile(&self, mut build: Command, work: &Path, flags: &[&str]) -> Result<PathBuf> {
        let given = std::env::var("RUSTFLAGS").unwrap_or_default();
        let flags =
            [&Vec::from_iter(given.split_whitespace()), flags, &[NO_VALUE_PROFILES]].concat();
        build.args(["--target", &self.triple, "--target-dir"]).arg(work);
        step::must(build.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f")))?;
        Ok(work.join(&self.triple).join(broker::DIST).join("millrace"))
    }

    fn train(&self, binary: &Path, work: &Path, profile: &Path) -> Result<()> {
        let counters = tempfile::tempdir_in(work)?;
        for load in LOADS {
            let mut benches = step::tool("benches")?;
            benches.args(load.split_whitespace()).args(COMMON_ARGUMENTS.split(' '));
            benches.arg("--out").arg(work.join("training")).stdout(std::process::Stdio::null());
            benches.env(broker::BINARY_VARIABLE, binary).env("MILLRACE_SET", SETTINGS);
            step::must(benches.env("LLVM_PROFILE_FILE", counters.path().join("%p%c.profraw")))?;
        }
        let mut merge = step::command(&self.profdata);
        step::must(merge.args(["merge", "--output"]).args([profile, counters.path()]))
    }
}

/// The major version of LLVM in the output of `rustc -vV` or `llvm-profdata --version`.
fn llvm_major(text: &str) -> Option<u32> {
    let (_, rest) = text.split_once("LLVM version")?;
    rest.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_llvm_version_is_found_in_the_output_of_both_programs() {
        assert_eq!(llvm_major("release: 1.95.0\nLLVM version: 22.1.2\n"), Some(22));
        assert_eq!(llvm_major("Debian LLVM version 14.0.6\n  Optimized build."), Some(14));
        assert_eq!(llvm_major("Unknown command!"), None);
    }
}
