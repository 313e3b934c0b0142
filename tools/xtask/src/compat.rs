//! `cargo xtask compat`: builds the node and runs real clients against it (`tools/compat`).
//!
//! The node is the release build. With `--debug` it is the test build, which saves minutes of
//! optimization; `--features NAME` goes to cargo. Other arguments go to `compat`.

use crate::{broker, step};
use anyhow::Result;

pub fn run(args: &[String]) -> Result<bool> {
    let (features, mut args) = step::take_option(args, "--features")?;
    let features: Vec<&str> = features.iter().flat_map(|names| ["--features", names]).collect();
    let is_debug = args.extract_if(.., |arg| arg == "--debug").count() > 0;
    let needs_broker =
        !args.iter().any(|arg| arg.starts_with("--bootstrap") || arg.starts_with("--help"));
    let mut compat = step::cargo();
    compat.args(["run", "--quiet", "--package", "compat", "--"]);
    if is_debug {
        // With the test targets, dependencies get the features of the tests, whose build is reused.
        let build = ["build", "--workspace", "--bin=millrace", "--bin=compat", "--tests"];
        step::must(step::cargo().args(build).args(features))?;
        compat = step::command(step::target_dir().join("debug/compat"));
        compat.env(broker::BINARY_VARIABLE, step::target_dir().join("debug/millrace"));
    } else if needs_broker && features.is_empty() {
        compat.env(broker::BINARY_VARIABLE, broker::given_or_built("release")?);
    } else if needs_broker {
        compat.env(broker::BINARY_VARIABLE, broker::build("release", &features)?);
    }
    step::succeeds(compat.args(args))
}
