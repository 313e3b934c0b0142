//! The memory that a node keeps after bursts of small batches to many topics in turn.

use anyhow::Result;

use crate::clock::now_ns;
use crate::host;
use crate::host::cpu_seconds;
use crate::load::{BatchTemplate, Engine, Payload, Recorder, Saturate, Window};
use crate::results::Sample;
use crate::stage::{Settings, Stage};
use crate::systems::{Cluster, Durability, Place};

const BURST_NS: u64 = 400_000_000;
const CONNECTIONS: usize = 4;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    settings.sizes(&[4], &[4, 40]).iter().map(|&topics| measure(place, settings, topics)).collect()
}

fn measure(place: &Place, settings: &Settings, topics: i32) -> Result<Sample> {
    let cluster = Cluster::plain(place)?;
    let mut stage = Stage::new(&cluster, Durability::Memory, settings)?;
    let mut sample = stage.sample(&format!("{topics} topics"));
    sample.set("resident, empty node", host::resident_mib(&cluster.pids()));
    let template = BatchTemplate::fill(&mut Payload::new(55), 10, 0)?;
    for _ in 0..topics {
        let topic = stage.topic("burst", 1)?;
        let leader = stage.leader(&topic)?;
        let window = Window { start_ns: now_ns(), end_ns: now_ns() + BURST_NS };
        let mut engine = Engine::new()?;
        for _ in 0..CONNECTIONS {
            let plan = Saturate { in_flight_max: 64, ..Saturate::new(&topic, vec![0]) };
            stage.add_saturating(&mut engine, leader, plan, &template)?;
        }
        engine.run(&mut Recorder::new(window), settings.nap, || (), || ())?;
    }
    sample.set("resident, peak", host::peak_mib(&cluster.pids()));
    sample.set("resident", host::resident_mib(&cluster.pids()));
    sample.set("broker CPU time", cpu_seconds(&cluster.pids()));
    Ok(sample)
}
