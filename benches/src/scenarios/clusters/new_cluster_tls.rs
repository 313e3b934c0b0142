//! The load of `new-cluster` on nodes with many shards, with TLS to the clients and between nodes.
//!
//! The shards of all nodes share the broker's CPUs, so only the counts have a meaning.

use anyhow::Result;

use super::new_cluster;
use crate::results::Sample;
use crate::stage::{Settings, Stage};
use crate::systems::{Cluster, Place};

const SHARDS: &str = "millrace.shards=16";
/// Each shard gets so little of the load that a shorter window ends before any shard has zeroed a
/// WAL file or written a segment.
const WINDOW_SECONDS_MIN: f64 = 11.0;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let mut settings = settings.clone();
    if !settings.quick {
        settings.seconds = settings.seconds.max(WINDOW_SECONDS_MIN);
    }

    settings.for_each_durability(|durability| {
        let cluster = Cluster::configured(place, |cluster| {
            cluster.add_tls_for_clients_and_peers()?;
            cluster.add_settings(SHARDS)
        })?;
        let mut stage = Stage::new(&cluster, durability, &settings)?;
        stage.tls = cluster.tls.clone();

        let mut samples = new_cluster::run(&mut stage)?;
        samples.iter_mut().for_each(Sample::withhold_latencies);

        Ok(samples)
    })
}
