//! The longest time for which a large assignment holds a shard.

use anyhow::Result;

use super::joins::{Joins, join};
use crate::load::{Engine, Probe};
use crate::results::Sample;
use crate::stage::Stage;
use crate::wire::Connection;

const HEARTBEAT_INTERVAL_NS: u64 = 5_000_000_000;

/// The members start one by one, so that the probe waits for one heartbeat at a time,
/// and not for a queue of them.
pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let partitions = stage.settings.partitions.first().copied().unwrap_or(10_000);
    let mut samples = Vec::new();
    for count in [1, partitions.min(100)] {
        let topics = (0..count).map(|_| stage.topic("assigned", partitions / count));
        let topics = topics.collect::<Result<Vec<_>>>()?;
        let plan = Joins {
            topics: &topics,
            partitions: (partitions / count * count) as usize,
            members: 1_000,
            is_classic: false,
            spread_ns: HEARTBEAT_INTERVAL_NS,
        };
        let point = format!("{} partitions of {count} topics", plan.partitions);
        let mut sample = stage.sample(&point);
        let mut engine = Engine::new()?;
        engine.add(Box::new(Probe::new(Connection::open(
            stage.admin.coordinator(&plan.group())?,
        )?)))?;
        let recorder = join(stage, engine, &plan, &mut sample)?;
        sample.set("shard held, longest", recorder.produce.max() as f64 / 1e6);
        sample.set("load turn, longest", recorder.longest_iteration_ns as f64 / 1e6);
        samples.push(sample);
    }
    Ok(samples)
}
