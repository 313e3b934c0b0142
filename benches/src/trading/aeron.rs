//! Aeron with its archive, from `aeron-all` on Maven Central, and the programs in
//! `benches/trading`. The media driver and the archive run on the broker's CPUs.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use testkit::Node;

use super::Stack;
use super::latency::{Load, Measured};
use super::program::{self, output_of, source};
use crate::systems::{Durability, Place, cache_dir, pinned};

pub const VERSION: &str = "1.49.3";
const JVM: [&str; 6] = [
    "-Xms512m",
    "-Xmx512m",
    "-XX:+UseSerialGC",
    "-Dagrona.disable.bounds.checks=true",
    "--add-opens=java.base/jdk.internal.misc=ALL-UNNAMED",
    "--add-opens=java.base/java.util.zip=ALL-UNNAMED",
];
const START_LIMIT: Duration = Duration::from_secs(60);
/// The load has only one loop to compile.
const WARM_UP_SECONDS_MAX: f64 = 5.0;

pub struct Aeron {
    class_path: String,
}

/// A running media driver with its archive.
pub struct Archive<'a> {
    aeron: &'a Aeron,
    /// First, so that it is killed before its directories are removed.
    node: Node,
    buffers: tempfile::TempDir,
    _recordings: tempfile::TempDir,
}

impl Aeron {
    /// Fetches the jar once, and compiles the programs into `dir`.
    pub fn build(dir: &Path) -> Result<Aeron> {
        let jar = cache_dir().join(format!("aeron-all-{VERSION}.jar"));
        if !jar.exists() {
            eprintln!("fetching Aeron {VERSION} with Maven (once)");
            let mut maven = Command::new("mvn");
            maven.args(["-q", "-B", "dependency:copy"]).current_dir(dir);
            maven.arg(format!("-Dartifact=io.aeron:aeron-all:{VERSION}"));
            output_of(maven.arg(format!("-DoutputDirectory={}", cache_dir().display())))?;
        }
        let (classes, mut compiler) = (dir.join("aeron"), Command::new("javac"));
        compiler.arg("-cp").arg(&jar).arg("-d").arg(&classes);
        output_of(compiler.args(["AeronArchiver.java", "AeronLoad.java"].map(source)))?;
        Ok(Aeron { class_path: format!("{}:{}", jar.display(), classes.display()) })
    }

    fn java(&self, cpus: &str, class: &str) -> Command {
        let mut command = pinned(cpus, false);
        command.arg("java").args(JVM).args(["-cp", &self.class_path, class]);
        command
    }

    pub fn start(&self, place: &Place, durability: Durability) -> Result<Archive<'_>> {
        let buffers = tempfile::Builder::new().prefix("millrace-bench-").tempdir_in("/dev/shm")?;
        let recordings = tempfile::Builder::new().prefix("aeron-").tempdir_in(&place.dir)?;
        let mut command = self.java(&place.broker_cpus, "AeronArchiver");
        command.arg(buffers.path().join("driver")).arg(recordings.path().join("archive"));
        command.arg(if durability == Durability::Synced { "1" } else { "0" });
        let mut node = Node::new(command, recordings.path().join("archive.log"));
        node.start()?;
        node.wait_for_output(START_LIMIT, "ready")?;
        Ok(Archive { aeron: self, node, buffers, _recordings: recordings })
    }
}

impl Archive<'_> {
    pub fn pids(&self) -> Vec<u32> {
        self.node.pid().into_iter().collect()
    }

    pub fn measure(
        &self,
        stack: Stack,
        load_cpu: usize,
        warm_up_seconds: f64,
        load: Load<'_>,
    ) -> Result<Measured> {
        let mut command = self.aeron.java(&load_cpu.to_string(), "AeronLoad");
        command.arg(self.buffers.path().join("driver"));
        command.arg(if stack == Stack::AeronLive { "live" } else { "recorded" });
        command.arg(warm_up_seconds.min(WARM_UP_SECONDS_MAX).to_string());
        program::measure(command, load).with_context(|| self.node.log_tail())
    }
}
