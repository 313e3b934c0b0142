//! Measures the moves of partitions that hold one record each, by their number.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{Settings, for_each_size};
use crate::systems::{Cluster, Durability, Place};

pub const TOPIC: &str = "moved";
pub const LIMIT: Duration = Duration::from_secs(300);

pub fn counts(settings: &Settings) -> &[i32] {
    settings.sizes(&[1_000], &[1_000, 10_000])
}

/// Times `work`. If `new_settings` returns any for the data directory, the node first restarts with
/// them.
pub fn measure(
    place: &Place,
    counts: &[i32],
    new_settings: impl Fn(&Path) -> Option<String>,
    work: impl Fn(&Cluster, &mut Sample) -> Result<()>,
) -> Result<Vec<Sample>> {
    for_each_size(place, counts, |cluster, count| {
        let mut admin = cluster.ready()?;
        admin.create_topic(TOPIC, count as i32, 1, &[])?;
        admin.wait_for_leaders(TOPIC, count as i32)?;
        admin.produce_to_each(TOPIC)?;
        if let Some(lines) = new_settings(&cluster.members()[0].data()) {
            cluster.add_settings(&lines)?;
            cluster.restart()?;
        }
        let mut sample =
            Sample::new(&format!("{count} partitions"), place.system, Durability::Synced);
        let start = cluster.snapshot();
        work(cluster, &mut sample)?;
        let usage = start.until(&cluster.snapshot());
        sample.set("all moved after", usage.seconds * 1e3);
        sample.set("CPU per partition", usage.broker_cpu_s * 1e6 / count as f64);
        sample.set("written per partition", usage.broker_write_bytes as f64 / count as f64);
        sample.set("resident", usage.rss_bytes as f64 / (1 << 20) as f64);
        Ok(Sample { usage, ..sample })
    })
}
