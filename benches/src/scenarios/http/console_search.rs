//! Produce latency while the console searches a backlog.
//!
//! The search never matches and starts again at the end, so it reads throughout the measurement.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};

use super::node::with_listener;
use crate::load::Engine;
use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Paced, Settings, Stage, rest};
use crate::systems::{Durability, Place};

const RATE: u32 = 5_000;
const TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let (cluster, console) = with_listener(place, "millrace.console.listen", "")?;
    Ok(vec![measure(Stage::new(&cluster, Durability::Synced, settings)?, console)?])
}

fn measure(mut stage: Stage<'_>, console: SocketAddr) -> Result<Sample> {
    let backlog = stage.topic("backlog", BIG_BATCHES.partitions)?;
    BIG_BATCHES.saturate(&mut stage, &backlog, Engine::new()?)?;
    rest(&stage);
    let mut latencies = || Paced::small(RATE).measure(&mut stage, 1);
    let mut sample = latencies()?;
    let is_done = AtomicBool::new(false);
    let (during, rate) = std::thread::scope(|threads| {
        let search = threads.spawn(|| search_until(console, &backlog, &is_done));
        let during = latencies();
        is_done.store(true, Ordering::Relaxed);
        (during, search.join())
    });
    sample.take_latencies(&during?, ", searching");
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
