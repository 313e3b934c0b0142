//! The broker's CPU time for one metadata change, by the number of existing topics.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::host::cpu_seconds;
use crate::results::Sample;
use crate::stage::{Settings, for_each_size};
use crate::systems::{Cluster, Durability, Place, System};
use crate::wire::Admin;

const COUNTS: [i32; 3] = [1_000, 10_000, 100_000];
const COUNTS_QUICK: [i32; 2] = [1_000, 10_000];
/// A round creates, alters and deletes this many topics, one per request.
const TOPICS_PER_ROUND: usize = 100;
/// Longer than the checkpoint interval: the checkpoint of the initial topics is not measured.
const PAUSE_AFTER_SETUP: Duration = Duration::from_secs(15);

type Change = fn(&mut Admin, usize) -> Result<()>;
const CHANGES: [(&str, Change); 3] = [
    ("CPU per topic creation", |admin, number| admin.create_numbered(&[number], |_| vec![])),
    ("CPU per config change", Admin::alter_numbered),
    ("CPU per topic deletion", Admin::delete_numbered),
];

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let counts = settings.sizes(&COUNTS_QUICK, &COUNTS);
    for_each_size(place, counts, |cluster, count| measure(cluster, count, settings))
}

/// Runs rounds for a whole window, so that checkpoints count and the clock's ticks average out.
fn measure(cluster: &Cluster, count: usize, settings: &Settings) -> Result<Sample> {
    let mut admin = cluster.ready()?;
    admin.create_numbered(&Vec::from_iter(0..count), |_| vec![])?;
    std::thread::sleep(PAUSE_AFTER_SETUP);
    let pids = cluster.pids();
    let (start, began) = (cluster.snapshot(), Instant::now());
    let (mut cpu_s, mut changes) = ([0.0; CHANGES.len()], 0);
    while began.elapsed().as_secs_f64() < settings.seconds {
        for ((_, change), cpu_s) in CHANGES.iter().zip(&mut cpu_s) {
            let before = cpu_seconds(&pids);
            (count..count + TOPICS_PER_ROUND).try_for_each(|number| change(&mut admin, number))?;
            *cpu_s += cpu_seconds(&pids) - before;
        }
        changes += TOPICS_PER_ROUND;
    }
    let mut sample = Sample::new(&format!("{count} topics"), System::Millrace, Durability::Synced);
    sample.usage = start.until(&cluster.snapshot());
    for ((metric, _), cpu_s) in CHANGES.iter().zip(cpu_s) {
        sample.set(metric, cpu_s * 1e6 / changes as f64);
    }
    sample.set("resident", sample.usage.rss_bytes as f64 / (1 << 20) as f64);
    Ok(sample)
}
