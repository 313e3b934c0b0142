//! Scenarios 40 and 41: the ingest rate over TLS, and what handshakes cost the other clients.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use tls::rustls::ClientConnection;

use super::ingest::{BIG_BATCHES, PARTITIONS, saturate};
use super::paced::Paced;
use super::{Settings, Stage, warm_up};
use crate::sample::Sample;
use crate::systems::{Cluster, Durability, Place, System, add_tls_listeners, tls_address};

const HANDSHAKES_PER_SECOND: u32 = 200;
/// A response is read this many handshakes later, so that the load's CPU wakes once for each.
const HANDSHAKES_OPEN_MAX: usize = 20;
const HANDSHAKE_RECORD: u8 = 0x16;
const OTHER_CLIENTS: Paced = Paced {
    record_bytes: 256,
    per_second: 2_000.0,
    batch_bytes: 16 << 10,
    burst: 1,
    readers: 1,
    every_record: true,
};

pub fn ingest(
    system: System,
    durabilities: &[Durability],
    place: &Place,
    settings: &Settings,
) -> Result<Vec<Sample>> {
    with_tls(system, durabilities, place, settings, measure_ingest)
}

/// One window on nodes that have TLS listeners.
pub fn measure_ingest(stage: &mut Stage<'_>) -> Result<Sample> {
    ensure!(stage.tls.is_some(), "no TLS listener");
    let topic = stage.topic("tls", PARTITIONS)?;
    let (recorder, usage) = saturate(stage, &topic, &BIG_BATCHES)?;
    let mut sample = stage.sample(40, "maximum");
    sample.take_load(&recorder, usage);
    Ok(sample)
}

pub fn handshakes(
    system: System,
    durabilities: &[Durability],
    place: &Place,
    settings: &Settings,
) -> Result<Vec<Sample>> {
    with_tls(system, durabilities, place, settings, beside_handshakes)
}

/// Starts and warms up nodes with TLS listeners, and takes one sample per durability.
fn with_tls(
    system: System,
    durabilities: &[Durability],
    place: &Place,
    settings: &Settings,
    measure: fn(&mut Stage<'_>) -> Result<Sample>,
) -> Result<Vec<Sample>> {
    let dir = tempfile::Builder::new().prefix("tls-").tempdir_in(&place.dir)?;
    let mut cluster = Cluster::format(system, dir.path(), place)?;
    let config = add_tls_listeners(&cluster)?;
    cluster.start()?;
    cluster.ready()?;
    let mut stage = Stage::new(&cluster, system, Durability::Memory, settings, place)?;
    stage.tls = Some(config);
    warm_up(&mut stage, settings.warm_up_of(system)).with_context(|| cluster.log_tail())?;
    let samples = durabilities.iter().map(|durability| {
        stage.durability = *durability;
        measure(&mut stage).with_context(|| cluster.log_tail())
    });
    let samples = samples.collect();
    cluster.kill()?;
    samples
}

fn beside_handshakes(stage: &mut Stage<'_>) -> Result<Sample> {
    let (first, second) = (stage.topic("quiet", 1)?, stage.topic("handshakes", 1)?);
    let quiet = OTHER_CLIENTS.run(stage, &first, 41, "quiet")?;
    let leader = *stage.leaders(&second)?.keys().next().context("no leader")?;
    let config = stage.tls.clone().context("no TLS listener")?;
    let mut hello = Vec::new();
    ClientConnection::new(config, leader.ip().into())?.write_tls(&mut hello)?;
    let is_over = AtomicBool::new(false);
    let (sample, rate) = std::thread::scope(|scope| {
        let handshakes = scope.spawn(|| shake_hands(tls_address(leader), &hello, &is_over));
        let sample = OTHER_CLIENTS.run(stage, &second, 41, "200 handshakes/s");
        is_over.store(true, Ordering::Relaxed);
        (sample, handshakes.join())
    });
    let mut sample = sample?;
    sample.set("handshakes/s", rate.map_err(|_| anyhow!("the handshake thread panicked"))??);
    let p99 = |of: &Sample| of.metrics.get("produce p99").copied().unwrap_or(f64::NAN);
    sample.set("produce p99, quiet", p99(&quiet));
    sample.set("produce p99 over quiet", p99(&sample) / p99(&quiet));
    Ok(sample)
}

/// Sends `hello` on new connections at a fixed rate, and returns the rate that it reached. Each
/// costs the node the key exchange and the signature of a whole handshake.
fn shake_hands(address: SocketAddr, hello: &[u8], is_over: &AtomicBool) -> Result<f64> {
    let (start, mut open, mut sent) = (Instant::now(), VecDeque::new(), 0);
    let mut response = vec![0; 16 << 10];
    while !is_over.load(Ordering::Relaxed) {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        stream.write_all(hello)?;
        open.push_back(stream);
        if open.len() > HANDSHAKES_OPEN_MAX
            && let Some(mut oldest) = open.pop_front()
        {
            let count = oldest.read(&mut response)?;
            ensure!(count > 0 && response[0] == HANDSHAKE_RECORD, "the node rejected a handshake");
        }
        sent += 1;
        let due = Duration::from_secs(1) * sent / HANDSHAKES_PER_SECOND;
        std::thread::sleep(due.saturating_sub(start.elapsed()));
    }
    Ok(f64::from(sent) / start.elapsed().as_secs_f64())
}
