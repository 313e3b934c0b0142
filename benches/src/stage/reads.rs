//! Consumers of a backlog. Several connections keep the broker busy while the load receives.

use anyhow::{Result, ensure};

use super::run_topics;
use super::session::Stage;
use crate::load::{BacklogReader, Engine, Recorder, Window};
use crate::results::Sample;
use crate::systems::{System, drop_from_page_cache};

const PARTITIONS_PER_CONNECTION: usize = 4;
const PASS_SECONDS_MAX: f64 = 600.0;

/// Readers of the whole topic, which start again at its end if they `repeat`.
pub fn add_readers(
    stage: &mut Stage<'_>,
    to: &mut Engine,
    topic: &str,
    repeat: bool,
) -> Result<()> {
    for (leader, led) in stage.leaders(topic)? {
        for partitions in led.chunks(PARTITIONS_PER_CONNECTION) {
            let reader = BacklogReader::new(stage.connect(leader)?, topic, partitions, repeat);
            to.add(Box::new(reader))?;
        }
    }
    Ok(())
}

/// One pass over a topic.
pub fn read_once(stage: &mut Stage<'_>, topic: &str, point: &str) -> Result<Sample> {
    let mut engine = Engine::new()?;
    add_readers(stage, &mut engine, topic, false)?;
    engine.closes_when_done = true;
    let mut recorder = Recorder::new(Window::after(0.0, PASS_SECONDS_MAX));
    let usage = stage.run(&mut engine, &mut recorder)?;
    ensure!(recorder.consumed_bytes > 0, "{topic} returned no records");
    let mut sample = stage.sample(point);
    sample.take_reads(&recorder, usage);
    Ok(sample)
}

/// Makes the next read of a topic come from the drive. Only a restart empties Millrace's own cache.
pub fn evict(stage: &mut Stage<'_>, topic: &str) -> Result<()> {
    if stage.system == System::Millrace {
        // Only partitions with a leader are listed, so they are counted before the restart.
        let mut topics = Vec::new();
        for topic in stage.admin.topic_names()? {
            if topic.starts_with(run_topics::prefix()) {
                topics.push((stage.admin.placed(&topic)?.len(), topic));
            }
        }
        stage.cluster.restart()?;
        stage.admin = stage.cluster.ready()?;
        for (partitions, topic) in topics {
            stage.probe(&topic, partitions.try_into()?)?;
        }
    }
    let segments = stage.cluster.segments(topic);
    ensure!(!segments.is_empty(), "{topic} has no segments");
    // Dirty pages would stay.
    rustix::fs::sync();
    drop_from_page_cache(&segments)
}
