//! Measures one producer and one consumer of small records, alone and beside each neighbour.
//!
//! The small records get each durability in turn, while a neighbour keeps the system's default.
//! They are measured for exactly as long as the neighbour works. Each neighbour also runs alone.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::neighbours::{Neighbour, Site};
use crate::host::wait_for_idle_device;
use crate::load::{Engine, NEVER_NS, Window, beside};
use crate::sample::Sample;
use crate::scenarios::tiered::store_in_memory;
use crate::scenarios::{Settings, ping, warm_up_new_nodes};
use crate::systems::{Cluster, Durability, Place, System};

pub const SCENARIO: u8 = 25;
const RECORDS_PER_SECOND: u32 = 250;
/// How long a point waits for the I/O of the previous one.
const IDLE_DEVICE_TIMEOUT: Duration = Duration::from_secs(15);

pub fn run(
    system: System,
    durabilities: &[Durability],
    place: &Place,
    settings: &Settings,
) -> Result<Vec<Sample>> {
    let dir = tempfile::Builder::new().prefix("busy-").tempdir_in(&place.dir)?;
    let store = store_in_memory()?;
    let cluster = Cluster::format(system, dir.path(), place)?;
    cluster.add_settings("log.cleaner.backoff.ms=100\n")?;
    if system == System::Millrace {
        let url = format!("file://{}", store.path().display());
        cluster.add_settings(&format!(
            "remote.log.storage.system.enable=true\nmillrace.remote.url={url}\n"
        ))?;
    }
    let mut site = Site { cluster, system, place, store: store.path() };
    site.cluster.start()?;
    site.cluster.ready()?;
    let samples = run_all(&mut site, durabilities, settings);
    let samples = samples.with_context(|| site.cluster.log_tail())?;
    site.cluster.kill()?;
    Ok(samples)
}

fn run_all(site: &mut Site<'_>, levels: &[Durability], settings: &Settings) -> Result<Vec<Sample>> {
    let mut stage = site.stage(Durability::Memory, settings)?;
    warm_up_new_nodes(&mut stage)?;
    let mut samples = Vec::new();
    for &level in levels {
        samples.push(measure(site, Neighbour::Nothing, level, settings)?);
    }
    for neighbour in Neighbour::chosen(&settings.neighbours, site) {
        eprintln!("    measuring {}", neighbour.name());
        let alone = run_alone(site, neighbour, settings).context(neighbour.name())?;
        for (quiet, &level) in levels.iter().enumerate() {
            let mut sample = measure(site, neighbour, level, settings).context(neighbour.name())?;
            for name in ["end-to-end p50", "end-to-end p99"] {
                let ratio = sample.metrics[name] / samples[quiet].metrics[name];
                sample.set(&format!("{name} over quiet"), ratio);
            }
            sample.set("neighbour's MB/s, alone", alone);
            sample.set("of its rate alone", 100.0 * sample.metrics["neighbour's MB/s"] / alone);
            samples.push(sample);
        }
    }
    Ok(samples)
}

fn run_alone(site: &mut Site<'_>, neighbour: Neighbour, settings: &Settings) -> Result<f64> {
    let settings = settings.for_side_load();
    let topic = neighbour.prepare(site, &settings, None)?;
    wait_for_device(site, neighbour, &settings);
    let site = &*site;
    let run = beside(|_| Ok(()), |window| neighbour.run(site, &settings, &topic, window));
    run.map(|((), rate)| rate)
}

fn measure(
    site: &mut Site<'_>,
    neighbour: Neighbour,
    durability: Durability,
    settings: &Settings,
) -> Result<Sample> {
    let (measured, side) = (settings.for_measured_load(), settings.for_side_load());
    let mut stage = site.stage(durability, &measured)?;
    let has_class = site.system == System::Millrace && !settings.keeps_standard_class;
    let class = (has_class && site.place.nodes > 1).then_some(("millrace.class", "latency"));
    let small = stage.topic_with("small", 1, class)?;
    let leader = stage.leaders(&small)?.into_keys().next();
    let topic = neighbour.prepare(site, &side, leader)?;
    wait_for_device(site, neighbour, settings);
    let site = &*site;
    let mut stage = site.stage(durability, &measured)?;
    let ((recorder, usage), rate) = beside(
        |window| {
            let mut engine = Engine::new()?;
            engine.follows = Some(window.clone());
            let unopened = Window { start_ns: NEVER_NS, end_ns: NEVER_NS };
            ping::run_on(&mut stage, &small, RECORDS_PER_SECOND, engine, unopened)
        },
        |window| neighbour.run(site, &side, &topic, window),
    )?;
    let (due, delivered) = (recorder.intended_records, recorder.end_to_end.len());
    ensure!(delivered > 0, "none of {due} records arrived; error codes: {:?}", recorder.errors);
    let mut sample = stage.sample(SCENARIO, neighbour.name());
    sample.latencies("end-to-end", &recorder.end_to_end);
    sample.set("records measured", delivered as f64);
    if neighbour != Neighbour::Nothing {
        sample.set("neighbour's MB/s", rate);
    }
    (sample.usage, sample.errors) = (usage, recorder.errors);
    Ok(sample)
}

fn wait_for_device(site: &Site<'_>, neighbour: Neighbour, settings: &Settings) {
    // A replica that was started is catching up already.
    if settings.waits_for_device && neighbour != Neighbour::CatchUp {
        wait_for_idle_device(&site.place.dir, IDLE_DEVICE_TIMEOUT);
    }
}
