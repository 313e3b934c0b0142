//! Measures what a piece of work costs a single node, and how long it delays another client.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use protocol::messages::ApiVersionsRequest;

use super::own_node::{metrics_address, scrape, stalls};
use crate::host::Snapshot;
use crate::sample::Sample;
use crate::systems::{Cluster, Durability, Place, System};
use crate::wire::Admin;

const PING_INTERVAL: Duration = Duration::from_micros(500);

/// Runs `work` while another connection sends trivial requests, whose longest round trip bounds how
/// long the shard was held. Their CPU time, about 2 % of a core, is included.
pub fn observe<T>(
    cluster: &Cluster,
    place: &Place,
    (scenario, point): (u8, &str),
    work: impl FnOnce() -> Result<T>,
) -> Result<(Sample, T)> {
    let (http, pids) = (metrics_address(cluster), cluster.pids());
    let (mut probe, is_done) = (Admin::connect(cluster.address())?, AtomicBool::new(false));
    let ping = || -> Result<Duration> {
        let mut longest = Duration::ZERO;
        while !is_done.load(Ordering::Relaxed) {
            let sent = Instant::now();
            probe.call(0, &ApiVersionsRequest::default())?;
            longest = longest.max(sent.elapsed());
            sleep(PING_INTERVAL);
        }
        Ok(longest)
    };
    let stalls_before = stalls(&scrape(http)?)?;
    let start = Snapshot::take(&pids, &place.dir);
    let (result, longest) = scope(|threads| {
        let pinging = threads.spawn(ping);
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        (result, pinging.join().map_err(|_| anyhow!("the probing thread panicked")))
    });
    let result = result?;
    let mut sample = Sample::new(scenario, point, System::Millrace, Durability::Synced);
    sample.usage = start.until(&Snapshot::take(&pids, &place.dir));
    sample.set("shard held, longest", longest??.as_secs_f64() * 1e3);
    sample.set("shard stalls", stalls(&scrape(http)?)? - stalls_before);
    sample.set("resident", sample.usage.rss_bytes as f64 / (1 << 20) as f64);
    Ok((sample, result))
}
