//! Brings nodes into a known state: warm before the first scenario, and with room for the next.

use std::time::Duration;

use anyhow::{Context, Result};

use super::paced::Paced;
use super::run_topics;
use super::saturation::{STEP_BYTES, WAL_BATCHES};
use super::session::Stage;
use super::settings::Settings;
use crate::load::{BatchTemplate, Payload, Recorder, Saturate, Window};
use crate::systems::{Cluster, Durability, System};

const NATIVE_SECONDS: f64 = 1.0;
/// The topics of a warm-up can be removed after each slice, to bound the disk space.
const SLICE_SECONDS: f64 = 20.0;
/// For some seconds after a load a node frees WAL files, and release 0.4 also memory. Either can
/// stall the disk.
const REST: Duration = Duration::from_secs(8);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(1_800);

/// A JVM compiles its hot paths, and a Millrace node creates the WAL files that a light load needs.
pub fn warm_up(cluster: &Cluster, settings: &Settings) -> Result<()> {
    let is_native = cluster.place.system == System::Millrace;
    let mut left = if is_native { settings.warm_up.min(NATIVE_SECONDS) } else { settings.warm_up };
    if !is_native && cluster.place.is_crowded() {
        // Each JVM has only its share of the CPU time.
        left *= f64::from(cluster.place.nodes);
    }
    while left > 0.0 {
        let slice = on_clean_stage(cluster, Durability::Memory, settings, |stage| {
            if is_native && !cluster.is_remote() {
                WAL_BATCHES.fill(stage, "warm-up", STEP_BYTES / u64::from(cluster.place.nodes))?;
            }
            run_mixed_load(stage, left.min(SLICE_SECONDS))
        });
        slice.context("warming up")?;
        left -= SLICE_SECONDS;
    }
    Ok(())
}

/// Small requests, a paced stream with a consumer, and large batches, all at once.
fn run_mixed_load(stage: &mut Stage<'_>, seconds: f64) -> Result<()> {
    let (topic, paced) = (stage.topic("warm-up", 4)?, stage.topic("warm-up", 1)?);
    let mut engine = Paced::small(2_000).engine(stage, &paced)?;
    for (leader, led) in stage.leaders(&topic)? {
        for partition in led {
            let (bytes, in_flight_max) = if partition == 3 { (256 << 10, 1) } else { (0, 5) };
            let template = BatchTemplate::fill(&mut Payload::new(1), 256, bytes)?;
            let plan = Saturate { in_flight_max, ..Saturate::new(&topic, vec![partition]) };
            stage.add_saturating(&mut engine, leader, plan, &template)?;
        }
    }
    stage.run(&mut engine, &mut Recorder::new(Window::after(0.1, seconds))).map(drop)
}

/// Lets the host settle after the setup, so that a latency shows only the scenario's own load.
pub fn rest(stage: &Stage<'_>) {
    if stage.settings.rests && !stage.cluster.is_remote() {
        rustix::fs::sync();
        std::thread::sleep(REST);
    }
}

/// Runs `work`, and leaves no I/O of it behind. Local nodes keep their topics, and with them their
/// steady state, until those take a third of the available space.
pub fn on_clean_stage<T>(
    cluster: &Cluster,
    durability: Durability,
    settings: &Settings,
    work: impl FnOnce(&mut Stage<'_>) -> Result<T>,
) -> Result<T> {
    let done = work(&mut Stage::new(cluster, durability, settings)?);
    if !cluster.is_remote()
        && 2 * cluster.stored_bytes(run_topics::prefix()) < cluster.place.free_bytes()?
    {
        rustix::fs::sync();
        return done;
    }
    let removed = run_topics::remove(cluster.address());
    if let (Err(_), Err(error)) = (&done, &removed) {
        eprintln!("{error:#}");
    }
    let (done, ()) = (done?, removed?);
    let is_empty = || cluster.files(run_topics::prefix()).is_empty().then_some(());
    testkit::poll(REMOVAL_TIMEOUT, is_empty).context("the nodes keep deleted topics")?;
    rustix::fs::sync();
    Ok(done)
}
