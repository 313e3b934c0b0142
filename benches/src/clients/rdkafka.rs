//! Compiles the programs on librdkafka, with the library that `pkg-config` finds.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::program::source;
use crate::systems::{Place, output_of};

/// Returns the program of `benches/trading/NAME.c`, which is compiled once per run.
pub fn rdkafka_program(name: &str, place: &Place) -> Result<PathBuf> {
    let program = place.dir.join(name);
    if !program.exists() {
        let (headers, libraries) = (ask("--variable=includedir")?, ask("--variable=libdir")?);
        let mut compiler = Command::new("cc");
        compiler.args(["-O2", "-pthread", "-o"]).arg(&program).arg(source(&format!("{name}.c")));
        compiler.args(["-I", &headers, "-L", &libraries, "-lrdkafka"]);
        output_of(compiler.arg(format!("-Wl,-rpath,{libraries}")))?;
    }
    Ok(program)
}

pub fn rdkafka_version() -> Result<String> {
    ask("--modversion")
}

fn ask(option: &str) -> Result<String> {
    output_of(Command::new("pkg-config").args([option, "rdkafka"]))
        .context("install librdkafka-dev, or leave librdkafka out with --stack")
}
