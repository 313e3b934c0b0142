//! `cargo xtask chaos`: builds an optimized binary and runs it under faults (`tools/chaos`).

use crate::{broker, step};
use anyhow::Result;

pub fn run(args: &[String]) -> Result<bool> {
    let binary = broker::given_or_built(broker::INCREMENTAL)?;
    step::succeeds(step::tool("chaos")?.args(args).env(broker::BINARY_VARIABLE, binary))
}
