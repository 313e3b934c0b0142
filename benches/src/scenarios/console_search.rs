//! Scenario 38: produce latency while the console searches a backlog.
//!
//! The search never matches and starts again at the end, so it reads throughout the measurement.

use std::fs::OpenOptions;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};

use super::{Settings, Stage, ingest, ping};
use crate::sample::Sample;
use crate::systems::{Cluster, Durability, Place, System};

const RATE: u32 = 5_000;
const TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let place = &Place { nodes: 1, ..place.clone() };
    let dir = tempfile::Builder::new().prefix("search-").tempdir_in(&place.dir)?;
    let mut cluster = Cluster::format(System::Millrace, dir.path(), place)?;
    // A single node leaves its peer port free.
    let (console, file) = (cluster.members()[0].peer, cluster.members()[0].config_file());
    writeln!(OpenOptions::new().append(true).open(file)?, "millrace.console.listen={console}")?;
    cluster.start()?;
    cluster.ready()?;
    let stage = Stage::new(&cluster, System::Millrace, Durability::Synced, settings, place)?;
    let sample = measure(stage, console).with_context(|| cluster.log_tail())?;
    cluster.kill()?;
    Ok(vec![sample])
}

fn measure(mut stage: Stage<'_>, console: SocketAddr) -> Result<Sample> {
    let backlog = stage.topic("backlog", ingest::PARTITIONS)?;
    ingest::saturate(&mut stage, &backlog, &ingest::BIG_BATCHES)?;
    // The flush of the backlog must not count against either measurement.
    ping::run_rate(&mut stage, RATE)?;
    let mut sample = stage.sample(38, &format!("{RATE}/s"));
    let mut produce_p99 = || -> Result<f64> {
        let metrics = ping::run_rate(&mut stage, RATE)?.metrics;
        metrics.get("produce p99").copied().context("no request was acknowledged")
    };
    sample.set("produce p99", produce_p99()?);
    let is_done = AtomicBool::new(false);
    let (during, rate) = std::thread::scope(|threads| {
        let search = threads.spawn(|| search_until(console, &backlog, &is_done));
        let during = produce_p99();
        is_done.store(true, Ordering::Relaxed);
        (during, search.join())
    });
    sample.set("produce p99, searching", during?);
    sample.set("MB/s searched", rate.map_err(|_| anyhow!("the search thread panicked"))?? / 1e6);
    Ok(sample)
}

/// Returns the bytes searched per second.
fn search_until(console: SocketAddr, topic: &str, is_done: &AtomicBool) -> Result<f64> {
    let (path, began, mut bytes) = (format!("/api/topics/{topic}/search"), Instant::now(), 0.0);
    let mut query = json!({ "from": "newest", "filter": { "text": "no record has this text" } });
    while !is_done.load(Ordering::Relaxed) {
        let (status, body) = testkit::http::post_json(console, &path, &query.to_string(), TIMEOUT)?;
        ensure!(status == 200, "the search failed: {body}");
        let mut page: Value = serde_json::from_str(&body)?;
        bytes += page["scannedBytes"].as_f64().context("no scannedBytes")?;
        query["cursor"] = page["cursor"].take();
    }
    Ok(bytes / began.elapsed().as_secs_f64())
}
