//! Aeron with its archive, from `aeron-all` on Maven Central, and the programs in
//! `benches/trading`. The media driver and the archive run on the broker's CPUs.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use testkit::Node;

use crate::clients::{Load, Stack, program};
use crate::results::Sample;
use crate::scenarios::storage::tiered::store_in_memory;
use crate::stage::Settings;
use crate::systems::{Durability, Place, cache_dir, output_of, pinned};

pub const AERON_VERSION: &str = "1.51.0";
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

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let stacks = Stack::chosen(settings, |stack| stack.scenario() == "aeron")?;
    let class_path = build(&place.dir)?;
    let java = |cpus: &str, class: &str| {
        let mut command = pinned(cpus, false);
        command.arg("java").args(JVM).args(["-cp", &class_path, class]);
        command
    };
    settings.for_each_durability(|durability| {
        let (buffers, recordings) = (store_in_memory()?, tempfile::tempdir_in(&place.dir)?);
        let (driver, is_synced) = (buffers.path().join("driver"), durability == Durability::Synced);
        let mut command = java(&place.broker_cpus, "AeronArchiver");
        command.arg(&driver).arg(recordings.path().join("archive")).arg(if is_synced {
            "1"
        } else {
            "0"
        });
        let mut archive = Node::new(command, recordings.path().join("archive.log"));
        archive.start()?;
        archive.wait_for_output(START_LIMIT, "ready")?;
        let measure = |load: Load<'_>| {
            let mut command = java(&settings.load_cpu.to_string(), "AeronLoad");
            command.arg(&driver).arg(if load.stack == Stack::AeronLive {
                "live"
            } else {
                "recorded"
            });
            command.arg(settings.warm_up.min(WARM_UP_SECONDS_MAX).to_string());
            program::measure(command, load).with_context(|| archive.log_tail())
        };
        let pids = Vec::from_iter(archive.pid());
        let loads = Load::all(&stacks, durability, &pids, (place, settings)).into_iter();
        // A subscriber that does not wait for the archive has nothing synced.
        loads.filter(|load| load.stack == Stack::Aeron || !is_synced).map(measure).collect()
    })
}

/// Fetches the jar once, compiles the programs into `dir`, and returns their class path.
fn build(dir: &Path) -> Result<String> {
    let jar = cache_dir().join(format!("aeron-all-{AERON_VERSION}.jar"));
    if !jar.exists() {
        eprintln!("fetching Aeron {AERON_VERSION} with Maven (once)");
        let mut maven = Command::new("mvn");
        maven.args(["-q", "-B", "dependency:copy"]).current_dir(dir);
        maven.arg(format!("-Dartifact=io.aeron:aeron-all:{AERON_VERSION}"));
        output_of(maven.arg(format!("-DoutputDirectory={}", cache_dir().display())))?;
    }
    let (classes, mut compiler) = (dir.join("aeron"), Command::new("javac"));
    compiler.arg("-cp").arg(&jar).arg("-d").arg(&classes);
    output_of(compiler.args(["AeronArchiver.java", "AeronLoad.java"].map(program::source)))?;
    Ok(format!("{}:{}", jar.display(), classes.display()))
}
