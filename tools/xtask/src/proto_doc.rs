//! The API matrix of `docs/reference/protocol.md`, which `protocol` generates from the advertised
//! API table.

use crate::step;
use anyhow::Result;
use std::process::Command;

/// The generator is an example of the `protocol` crate, so the matrix cannot disagree with the
/// code.
fn generator() -> Result<Command> {
    step::must(step::cargo().args([
        "build",
        step::UNIFY,
        "--package=protocol",
        "--example=matrix",
    ]))?;
    step::built("examples/matrix")
}

/// Returns one finding if the committed matrix differs from what the node advertises.
pub fn check() -> Result<Vec<String>> {
    let current = step::succeeds(generator()?.arg("--check"))?;
    let finding = "docs/reference/protocol.md is out of date; run cargo xtask generate matrix";
    Ok(if current { Vec::new() } else { vec![finding.to_owned()] })
}

pub fn write() -> Result<()> {
    step::must(generator()?.arg("--write"))
}
