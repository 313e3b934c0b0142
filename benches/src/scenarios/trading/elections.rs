//! The price of a short election timeout: the elections of all Raft groups while no node fails.

use anyhow::Result;

use crate::clients::{Feed, Progress, Stack, client_options};
use crate::clock::now_ns;
use crate::results::Sample;
use crate::stage::{Settings, Stage, rest, warm_up};
use crate::systems::{Cluster, Durability, Place};

const RATE: u32 = 5_000;
const ELECTIONS: &str = "millrace_elections_total";

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let cluster = Cluster::configured(place, Cluster::tune_for_latency)?;
    warm_up(&cluster, settings)?;
    let mut stage = Stage::new(&cluster, Durability::Synced, settings)?;
    rest(&stage);
    let (topic, rate) =
        (stage.topic("steady", place.nodes.into())?, settings.total_rate.unwrap_or(RATE));
    let (elections, before, mut longest_ns) = (cluster.metric(ELECTIONS)?, cluster.snapshot(), 0);
    let mut feed = Feed::open(client_options(&cluster, Stack::Tcp), &topic, rate)?;
    feed.run_until(feed.begin_ns() + (settings.steady_seconds * 1e9) as u64, &mut |progress| {
        if let Progress::Acknowledged { due_ns } = progress {
            longest_ns = (now_ns() - due_ns).max(longest_ns);
        }
    })?;
    let mut sample = Stack::Tcp.sample(Durability::Synced, Some(rate));
    (sample.usage, sample.window_seconds) =
        (before.until(&cluster.snapshot()), settings.steady_seconds);
    sample.set("elections", cluster.metric(ELECTIONS)? - elections);
    sample.set("write, longest", longest_ns as f64 / 1e6);
    Ok(vec![sample])
}
