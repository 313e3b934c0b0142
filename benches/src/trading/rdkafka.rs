//! The load of scenario 80 on librdkafka: `benches/trading/rdkafka_load.c`, linked against the
//! library that `pkg-config` finds.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::latency::{Load, Measured};
use super::program::{self, output_of, source};

/// How the application's threads wait. They share a CPU with the library's threads, so either can
/// be faster, and both are measured.
pub const WAITS: [&str; 2] = ["polling", "blocking"];

pub struct Rdkafka {
    program: PathBuf,
    pub version: String,
}

impl Rdkafka {
    pub fn build(dir: &Path) -> Result<Rdkafka> {
        let ask = |options: &[&str]| {
            output_of(Command::new("pkg-config").args(options).arg("rdkafka"))
                .context("install librdkafka-dev, or leave librdkafka out with --stack")
        };
        let program = dir.join("rdkafka-load");
        let mut compiler = Command::new("cc");
        compiler.args(["-O2", "-pthread", "-o"]).arg(&program).arg(source("rdkafka_load.c"));
        let (headers, libraries) = (ask(&["--variable=includedir"])?, ask(&["--variable=libdir"])?);
        compiler.args(["-I", &headers, "-L", &libraries, "-lrdkafka"]);
        output_of(compiler.arg(format!("-Wl,-rpath,{libraries}")))?;
        Ok(Rdkafka { program, version: ask(&["--modversion"])? })
    }

    pub fn measure(
        &self,
        bootstrap: &str,
        topic: &str,
        wait: &str,
        load: Load<'_>,
    ) -> Result<Measured> {
        let mut command = Command::new(&self.program);
        command.args([bootstrap, topic, wait]);
        program::measure(command, load)
    }
}
