//! Measures what a piece of work costs a single node, and how long it delays another client.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use protocol::messages::ApiVersionsRequest;

use crate::results::Sample;
use crate::systems::{Cluster, Durability, System};
use crate::wire::Admin;

pub const STALLS: &str = "millrace_shard_stalls_total";
const PING_INTERVAL: Duration = Duration::from_micros(500);

/// Runs `work` while another connection sends trivial requests, whose longest round trip bounds how
/// long the shard was held. Their CPU time, about 2 % of a core, is included.
pub fn observe<T>(
    cluster: &Cluster,
    point: &str,
    work: impl FnOnce() -> Result<T>,
) -> Result<(Sample, T)> {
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
    let stalls_before = cluster.metric(STALLS)?;
    let start = cluster.snapshot();
    let (result, longest) = scope(|threads| {
        let pinging = threads.spawn(ping);
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        (result, pinging.join().map_err(|_| anyhow!("the probing thread panicked")))
    });
    let result = result?;
    let mut sample = Sample::new(point, System::Millrace, Durability::Synced);
    sample.usage = start.until(&cluster.snapshot());
    sample.set("shard held, longest", longest??.as_secs_f64() * 1e3);
    sample.set("shard stalls", cluster.metric(STALLS)? - stalls_before);
    sample.set("resident", sample.usage.rss_bytes as f64 / (1 << 20) as f64);
    Ok((sample, result))
}
