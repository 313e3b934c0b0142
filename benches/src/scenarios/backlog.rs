//! Scenario 23: consumers read a backlog from a warm page cache while nothing else runs.
//!
//! Four connections keep the broker busy while the load receives a response. The result is the
//! broker's limit if *broker CPU* is near 100%.

use anyhow::{Result, ensure};

use super::{Stage, ingest};
use crate::clock::now_ns;
use crate::load::{BacklogReader, Engine, Recorder, SharedWindow, Window};
use crate::sample::Sample;

const PARTITIONS_PER_CONNECTION: usize = 4;
/// The rest is left unread, because Millrace serves the newest batches from its own memory.
const READ_PERCENT: i64 = 75;
/// A first pass from a slow disk can outlast the engine's wait for it.
const WARMING_PASSES: usize = 2;
const PASS_NS_MAX: u64 = 60_000_000_000;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let topic = write(stage)?;
    Ok(vec![read(stage, &topic)?])
}

/// Like [`run`], after two single passes. The first finds the page cache as the broker's writes
/// left it. The second finds it empty, which only local nodes allow.
pub fn run_from_cold(stage: &mut Stage<'_>) -> Result<Sample> {
    let topic = write(stage)?;
    let (first, mut cold) = (read_once(stage, &topic)?, f64::NAN);
    if !stage.cluster.is_remote() {
        stage.cluster.evict_from_caches(&topic)?;
        cold = read_once(stage, &topic)?;
    }
    let mut sample = read(stage, &topic)?;
    sample.set("MB/s out, first read", first);
    sample.set("MB/s out, cold", cold);
    Ok(sample)
}

/// The rate of one pass in MB/s.
fn read_once(stage: &mut Stage<'_>, topic: &str) -> Result<f64> {
    read_once_within(stage, topic, &SharedWindow::default())
}

/// Like [`read_once`]. The pass opens and closes `shared`.
pub fn read_once_within(stage: &mut Stage<'_>, topic: &str, shared: &SharedWindow) -> Result<f64> {
    let mut engine = readers(stage, topic, false)?;
    engine.closes_when_done = true;
    let start_ns = now_ns();
    let mut recorder = Recorder::new(Window { start_ns, end_ns: start_ns + PASS_NS_MAX });
    engine.run(&mut recorder, stage.settings.nap, || shared.open(), || shared.close())?;
    ensure!(recorder.consumed_bytes > 0, "{topic} returned no records");
    Ok(recorder.consumed_bytes as f64 / 1e6 / recorder.window.seconds())
}

/// Creates the backlog and returns its topic.
fn write(stage: &mut Stage<'_>) -> Result<String> {
    ingest::fill(stage, "backlog", stage.settings.backlog_bytes)
}

/// Loads the backlog into the page cache, then reads it repeatedly for a window.
fn read(stage: &mut Stage<'_>, topic: &str) -> Result<Sample> {
    for _ in 0..WARMING_PASSES {
        let closed = Window { start_ns: now_ns(), end_ns: now_ns() };
        readers(stage, topic, true)?.run(
            &mut Recorder::new(closed),
            stage.settings.nap,
            || (),
            || (),
        )?;
    }
    let mut engine = readers(stage, topic, true)?;
    let mut recorder = Recorder::new(stage.window(stage.settings.seconds));
    let usage = stage.run(&mut engine, &mut recorder)?;
    let mut sample = stage.sample(23, "page cache");
    sample.take_reads(&recorder, usage);
    Ok(sample)
}

fn readers(stage: &mut Stage<'_>, topic: &str, repeats: bool) -> Result<Engine> {
    let mut engine = Engine::new()?;
    for (leader, led) in stage.leaders(topic)? {
        for partitions in led.chunks(PARTITIONS_PER_CONNECTION) {
            let connection = stage.connect(leader)?;
            engine.add(Box::new(BacklogReader::new(
                connection,
                topic,
                partitions,
                READ_PERCENT,
                repeats,
            )))?;
        }
    }
    Ok(engine)
}
