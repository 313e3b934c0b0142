//! The rate of offset commits, and the time until a large group is stable.

use anyhow::Result;

use super::joins::{Joins, join};
use crate::load::{Committer, Engine, Recorder};
use crate::results::Sample;
use crate::stage::Stage;
use crate::systems::System;
use crate::wire::Connection;

/// Each has a group and a connection of its own, and one commit in flight.
const COMMITTERS: usize = 200;
const MEMBERS: [usize; 2] = [100, 1_000];

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let partitions = stage.settings.partitions.first().copied().unwrap_or(1_000);
    let topics = [stage.topic("groups", partitions)?];
    if stage.system == System::Kafka {
        // The general warm-up does not make the JVM compile the coordinator.
        commit(stage, &topics[0])?;
    }
    let mut samples = vec![commit(stage, &topics[0])?];
    for &members in &MEMBERS[usize::from(stage.settings.quick)..] {
        for is_classic in [false, true] {
            let partitions = partitions as usize;
            let plan = Joins { topics: &topics, partitions, members, is_classic, spread_ns: 0 };
            let point = format!("{members} members, {} protocol", plan.protocol());
            let mut sample = stage.sample(&point);
            join(stage, Engine::new()?, &plan, &mut sample)?;
            samples.push(sample);
        }
    }
    Ok(samples)
}

fn commit(stage: &mut Stage<'_>, topic: &str) -> Result<Sample> {
    let groups = (0..COMMITTERS).map(|index| format!("{topic}-{index}"));
    let groups = groups.map(|group| Ok((stage.admin.coordinator(&group)?, group)));
    let groups = groups.collect::<Result<Vec<_>>>()?;
    let window = stage.window(stage.settings.seconds);
    let mut engine = Engine::new()?;
    for (address, group) in groups {
        let committer = Committer::new(Connection::open(address)?, &group, topic, window.end_ns);
        engine.add(Box::new(committer))?;
    }
    let mut recorder = Recorder::new(window);
    let usage = stage.run(&mut engine, &mut recorder)?;
    let mut sample = stage.sample(&format!("commits of {COMMITTERS} groups"));
    sample.latencies("commit", &recorder.produce);
    sample.set("requests/s", recorder.acked_requests as f64 / window.seconds());
    sample.set("CPU per request", usage.broker_cpu_s * 1e6 / recorder.acked_requests as f64);
    (sample.usage, sample.errors) = (usage, recorder.errors);
    stage.mark_saturated(&mut sample);
    Ok(sample)
}
