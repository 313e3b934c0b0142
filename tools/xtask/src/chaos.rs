//! `cargo xtask chaos`: builds the release binary and runs it under faults (`tools/chaos`).

use crate::{broker, step};
use anyhow::Result;

pub fn run(args: &[String]) -> Result<bool> {
    let binary = broker::given_or_built("release")?;
    let mut chaos = step::cargo();
    chaos.args(["run", "--quiet", "--package", "chaos", "--"]).args(args);
    step::succeeds(chaos.env(broker::BINARY_VARIABLE, binary))
}
