//! Resident memory with a budget of 256 MiB, under saturating producers and as many
//! consumers that ask for 50 MiB at a time and read about 1 MB/s.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use protocol::messages::ApiVersionsRequest;

use crate::clock::now_ns;
use crate::host;
use crate::load::{BatchTemplate, Engine, Payload, Recorder, Saturate, Window};
use crate::results::Sample;
use crate::stage::{Settings, Stage};
use crate::systems::{Cluster, Durability, Place};
use crate::wire::{Admin, FetchPosition, encode_fetch};

const BUDGET: &str = "millrace.memory.bytes=268435456";
const PARTITIONS: i32 = 64;
const BATCH_BYTES: usize = 900 << 10;
const SECONDS_MAX: f64 = 12.0;
/// A slow consumer reads this much, and then pauses.
const READ_BYTES: usize = 64 << 10;
const PAUSE: Duration = Duration::from_millis(60);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    settings
        .sizes(&[10], &[10, 100])
        .iter()
        .map(|&clients| measure(place, settings, clients))
        .collect()
}

fn measure(place: &Place, settings: &Settings, clients: i32) -> Result<Sample> {
    let cluster = Cluster::configured(place, |it| it.add_defaults(BUDGET))?;
    let mut stage = Stage::new(&cluster, Durability::Synced, settings)?;
    let topic = stage.topic("slow", PARTITIONS)?;
    let leaders: Vec<_> = stage.leaders(&topic)?.into_iter().collect();
    let assigned = || leaders.iter().cycle().take(clients as usize);
    let template = BatchTemplate::fill(&mut Payload::new(56), 1 << 10, BATCH_BYTES)?;
    let window = stage.window(settings.seconds.min(SECONDS_MAX));
    let mut engine = Engine::new()?;
    for (client, (leader, partitions)) in assigned().enumerate() {
        let mut partitions = partitions.clone();
        let first = client % partitions.len();
        partitions.rotate_left(first);
        stage.add_saturating(&mut engine, *leader, Saturate::new(&topic, partitions), &template)?;
    }
    let (mut recorder, read_bytes) = (Recorder::new(window), AtomicU64::new(0));
    let (usage, slowest) = std::thread::scope(|scope| {
        for (leader, partitions) in assigned() {
            let (topic, read_bytes) = (&topic, &read_bytes);
            scope.spawn(move || {
                // The node closes a connection that blocks others.
                while consume(*leader, topic, partitions, window, read_bytes).is_err() {
                    std::thread::sleep(PAUSE);
                    if now_ns() > window.end_ns {
                        return;
                    }
                }
            });
        }
        let address = cluster.address();
        let probe = scope.spawn(move || slowest_small_request(address, window));
        (stage.run(&mut engine, &mut recorder), probe.join().expect("the probe does not panic"))
    });
    let mut sample = stage.sample(&format!("{clients} producers and consumers"));
    sample.take_load(&recorder, usage?);
    sample.withhold_latencies();
    sample.set("MB/s out", read_bytes.into_inner() as f64 / 1e6 / window.seconds());
    sample.set("small request, longest", slowest?.as_secs_f64() * 1e3);
    sample.set("resident, peak", host::peak_mib(&cluster.pids()));
    Ok(sample)
}

/// Keeps two fetches from the start of the partitions in flight, so the socket is always full.
fn consume(
    leader: SocketAddr,
    topic: &str,
    partitions: &[i32],
    window: Window,
    read_bytes: &AtomicU64,
) -> Result<()> {
    let from_start = partitions.iter().map(|&partition| FetchPosition { partition, offset: 0 });
    let request = encode_fetch(1, topic, &from_start.collect::<Vec<_>>(), 1 << 20)?.concat();
    let mut stream = TcpStream::connect(leader)?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(&request)?;
    let (mut buffer, mut left) = (vec![0; READ_BYTES], 0);
    while now_ns() < window.end_ns {
        if left == 0 {
            stream.write_all(&request)?;
            let mut length = [0; 4];
            stream.read_exact(&mut length)?;
            left = u32::from_be_bytes(length) as usize;
        }
        let piece = left.min(READ_BYTES);
        stream.read_exact(&mut buffer[..piece])?;
        left -= piece;
        if window.contains(now_ns()) {
            read_bytes.fetch_add(piece as u64, Ordering::Relaxed);
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

/// The longest that a request of a heartbeat's size took.
fn slowest_small_request(node: SocketAddr, window: Window) -> Result<Duration> {
    let (mut admin, mut slowest) = (Admin::connect(node)?, Duration::ZERO);
    while now_ns() < window.end_ns {
        let began = Instant::now();
        admin.call(0, &ApiVersionsRequest::default())?;
        slowest = slowest.max(began.elapsed());
        std::thread::sleep(PAUSE);
    }
    Ok(slowest)
}
