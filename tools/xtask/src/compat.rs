//! `cargo xtask compat`: builds the node and runs real clients against it (`tools/compat`).
//!
//! The node is optimized. With `--debug` it is the test build, which saves minutes of
//! optimization; `--features NAME` goes to cargo. Other arguments go to `compat`.

use crate::{broker, step};
use anyhow::Result;

pub fn run(args: &[String]) -> Result<bool> {
    let (features, mut args) = step::take_option(args, "--features")?;
    let features: Vec<&str> = features.iter().flat_map(|names| ["--features", names]).collect();
    let is_debug = args.extract_if(.., |arg| arg == "--debug").count() > 0;
    let needs_broker =
        !args.iter().any(|arg| arg.starts_with("--bootstrap") || arg.starts_with("--help"));
    let mut compat = step::tool("compat")?;
    if is_debug {
        compat.env(broker::BINARY_VARIABLE, broker::build("dev", &features)?);
    } else if needs_broker && features.is_empty() {
        compat.env(broker::BINARY_VARIABLE, broker::given_or_built(broker::INCREMENTAL)?);
    } else if needs_broker {
        compat.env(broker::BINARY_VARIABLE, broker::build(broker::INCREMENTAL, &features)?);
    }
    step::succeeds(compat.args(args))
}
