//! Scenario 80: from a record's due time to its arrival at a consumer, at a fixed rate.

use std::path::Path;

use anyhow::Result;
use hdrhistogram::Histogram;
use millrace_client::Options;

use super::feed::{Feed, Progress};
use crate::clock::now_ns;
use crate::host::Snapshot;
use crate::load::Window;
use crate::scenarios::Settings;

const RATES: [u32; 2] = [1_000, 100_000];
const LATENCY_NS_MAX: u64 = 300_000_000_000;

/// The load of one point.
#[derive(Clone, Copy)]
pub struct Load<'a> {
    pub per_second: u32,
    /// Records that are due in this first part are not measured.
    pub lead_in_ns: u64,
    pub window_ns: u64,
    /// The processes on the broker's CPUs.
    pub brokers: &'a [u32],
    pub data: &'a Path,
}

pub struct Measured {
    pub latencies_ns: Histogram<u64>,
    pub is_noisy: bool,
    /// The fraction of the time that passed in long gaps between polls, if that is known.
    pub paused: Option<f64>,
}

pub fn loads<'a>(settings: &Settings, brokers: &'a [u32], data: &'a Path) -> Vec<Load<'a>> {
    let rates = if settings.rates.is_empty() { &RATES[..] } else { &settings.rates };
    let (lead_in_ns, window_ns) =
        ((settings.lead_in * 1e9) as u64, (settings.seconds * 1e9) as u64);
    let load = |rate: &u32| Load { per_second: *rate, lead_in_ns, window_ns, brokers, data };
    rates.iter().map(load).collect()
}

/// Resolves single nanoseconds, unlike that of the load generator.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_max(LATENCY_NS_MAX, 3).expect("the bounds are valid")
}

pub fn of_millrace_client(options: Options, topic: &str, load: Load<'_>) -> Result<Measured> {
    let (mut latencies_ns, before) = (histogram(), Snapshot::take(load.brokers, load.data));
    let mut feed = Feed::open(options, topic, load.per_second)?;
    let start_ns = feed.begin_ns() + load.lead_in_ns;
    let window = Window { start_ns, end_ns: start_ns + load.window_ns };
    feed.run_until(window.end_ns, &mut |progress| {
        if let Progress::Consumed { due_ns } = progress
            && window.contains(due_ns)
        {
            latencies_ns.saturating_record(now_ns() - due_ns);
        }
    })?;
    let is_noisy = before.until(&Snapshot::take(load.brokers, load.data)).is_noisy();
    let paused = feed.paused_ns() as f64 / (now_ns() - feed.begin_ns()) as f64;
    Ok(Measured { latencies_ns, is_noisy, paused: Some(paused) })
}
