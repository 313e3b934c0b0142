//! `cargo xtask compat`: builds the node and runs real clients against it (`tools/compat`).
//!
//! The node is the release build. With `--debug` it is the test build, which saves minutes of
//! optimization; `--features NAME` goes to cargo. Other arguments go to `compat`.

use crate::step;
use anyhow::Result;

pub fn run(args: &[String]) -> Result<bool> {
    let mut build = step::cargo();
    build.arg("build");
    let (mut debug, mut passed) = (false, Vec::new());
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--debug" => debug = true,
            "--features" => {
                build.arg(arg).args(args.next());
            }
            _ => passed.push(arg),
        }
    }
    // Skip the build if the caller supplies a broker.
    let foreign =
        passed.iter().any(|arg| arg.starts_with("--bootstrap") || arg.starts_with("--help"));
    let mut compat = step::cargo();
    compat.args(["run", "--quiet", "--package", "compat", "--"]);
    if debug {
        // With the test targets, dependencies get the features of the tests, whose build is reused.
        step::must(build.args(["--workspace", "--bins", "--tests"]))?;
        compat = step::command(step::target_dir().join("debug/compat"));
    } else if !foreign {
        step::must(build.args(["--release", "--package", "millrace"]))?;
    }
    let binary = if debug { "debug/millrace" } else { "release/millrace" };
    step::succeeds(compat.args(passed).env("MILLRACE_BIN", step::target_dir().join(binary)))
}
