//! Synced records on a node with one directory and with two, where the WAL is mirrored. The
//! directories share the benchmark's drive.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{Paced, Settings, Stage};
use crate::systems::{Cluster, Durability, Place};

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let measure = |dirs: usize| {
        let cluster = Cluster::configured(place, |it| {
            let all = (0..dirs).map(|nth| format!("{}/drive-{nth}", it.dir().display()));
            it.add_settings(&format!("log.dirs={}", all.collect::<Vec<_>>().join(",")))
        })?;
        let stage = &mut Stage::new(&cluster, Durability::Synced, settings)?;
        let topic = stage.topic("mirrored", 1)?;
        Paced { readers: 0, ..Paced::small(500) }.run(stage, &topic, &format!("{dirs} in log.dirs"))
    };
    [1, 2].into_iter().map(measure).collect()
}
