//! Scenario 55: whether memory returns after bursts of small batches to many topics in turn.

use std::time::Duration;

use anyhow::{Context, Result};

use super::nodes::{peak_mib, resident_mib, sizes, start};
use crate::clock::now_ns;
use crate::host::cpu_seconds;
use crate::load::{BatchTemplate, Engine, Payload, Recorder, Saturate, SaturatingProducer, Window};
use crate::sample::Sample;
use crate::scenarios::{Settings, Stage};
use crate::systems::{Durability, Place, System};

const BURST_NS: u64 = 400_000_000;
const CONNECTIONS: usize = 4;
/// A node takes a burst to have ended after 5 s.
const IDLE_TIME: Duration = Duration::from_secs(8);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    sizes(settings, 4).into_iter().map(|topics| measure(place, settings, topics)).collect()
}

fn measure(place: &Place, settings: &Settings, topics: i32) -> Result<Sample> {
    let (mut cluster, _dir) = start(place, "")?;
    let mut stage = Stage::new(&cluster, System::Millrace, Durability::Memory, settings, place)?;
    let mut sample = stage.sample(55, &format!("{topics} topics"));
    sample.set("resident, empty node", resident_mib(&cluster));
    let template = BatchTemplate::fill(&mut Payload::new(55), 10, 0)?;
    for _ in 0..topics {
        let topic = stage.topic("burst", 1)?;
        let leader = stage.leaders(&topic)?.into_keys().next().context("no leader")?;
        let window = Window { start_ns: now_ns(), end_ns: now_ns() + BURST_NS };
        let mut engine = Engine::new()?;
        for _ in 0..CONNECTIONS {
            let plan = Saturate {
                topic: topic.clone(),
                partitions: vec![0],
                batches_per_request: 1,
                in_flight_max: 64,
                end_ns: window.end_ns,
            };
            let (connection, identity) = (stage.connect(leader)?, stage.identity()?);
            let producer = SaturatingProducer::new(plan, connection, identity, template.clone());
            engine.add(Box::new(producer))?;
        }
        engine.run(&mut Recorder::new(window), settings.nap, || (), || ())?;
    }
    std::thread::sleep(IDLE_TIME);
    sample.set("resident, peak", peak_mib(&cluster));
    sample.set("resident", resident_mib(&cluster));
    sample.set("broker CPU time", cpu_seconds(&cluster.pids()));
    cluster.kill()?;
    Ok(sample)
}
