//! Scenario 22: what a hop between shards adds to a request, and the two ways to avoid it.
//!
//! One producer and one consumer use one partition with `memory` durability. With two shards the
//! partition's shard has the broker's CPU, as the only shard has in the first point; if the broker
//! has one CPU, the other shard shares that of the load generator.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::{Read, Write};
use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use protocol::messages::ApiVersionsRequest;
use rustix::thread::{CpuSet, sched_getaffinity};

use super::own_node::{metrics_address, scrape};
use super::{Settings, Stage};
use crate::load::{Consumer, Engine, OpenLoop, OpenLoopProducer, Recorder};
use crate::sample::Sample;
use crate::systems::{Cluster, Durability, Place, System};
use crate::wire::{Admin, Connection, send_request};

const RECORDS_PER_SECOND: f64 = 1_000.0;
/// The first shard-direct port lies this far above the shared one.
const DIRECT_PORT_OFFSET: u16 = 100;
/// The kernel gives a connection to either shard with the same chance.
const CONNECTION_ATTEMPTS_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    OneShard,
    /// The connections stay on the shard that does not own the partition.
    OtherShard,
    /// They start there and move.
    Moved,
    Direct,
}

const POINTS: [(Route, &str); 4] = [
    (Route::OneShard, "1 shard"),
    (Route::OtherShard, "2 shards, connections on the other shard"),
    (Route::Moved, "2 shards, connections moved"),
    (Route::Direct, "2 shards, shard-direct"),
];

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let (two_cpus, owner) = cpus(place)?;
    let run_point = |(route, point): (Route, &str)| {
        let (shards, broker_cpus, owner) = match route {
            Route::OneShard => (1, place.broker_cpus.clone(), 0),
            _ => (2, two_cpus.clone(), owner),
        };
        let place = &Place { nodes: 1, broker_cpus, ..place.clone() };
        let dir = tempfile::Builder::new().prefix("routing-").tempdir_in(&place.dir)?;
        let mut cluster = Cluster::format(System::Millrace, dir.path(), place)?;
        write!(
            OpenOptions::new().append(true).open(cluster.members()[0].config_file())?,
            "millrace.shards={shards}\nmillrace.connection.move.enable={}\n\
             listeners=PLAINTEXT://{},DIRECT://{}\nmillrace.shard.direct.listeners=DIRECT\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,DIRECT:PLAINTEXT\n\
             millrace.metrics.listen={}\n",
            route != Route::OtherShard,
            place.address,
            direct_address(place, 0),
            metrics_address(&cluster),
        )?;
        cluster.start()?;
        cluster.ready()?;
        let mut stage =
            Stage::new(&cluster, System::Millrace, Durability::Memory, settings, place)?;
        let sample =
            measure(&mut stage, route, point, owner).with_context(|| cluster.log_tail())?;
        cluster.kill()?;
        Ok(sample)
    };
    POINTS.into_iter().map(run_point).collect()
}

/// The CPUs of a node with two shards, and the shard that runs on the broker's own CPU.
fn cpus(place: &Place) -> Result<(String, u16)> {
    let Ok(broker) = place.broker_cpus.parse::<usize>() else {
        return Ok((place.broker_cpus.clone(), 0));
    };
    let own = sched_getaffinity(None)?;
    let load = (0..CpuSet::MAX_CPU).find(|cpu| own.is_set(*cpu)).context("no CPU")?;
    let all: Vec<_> = BTreeSet::from([broker, load]).iter().map(usize::to_string).collect();
    Ok((all.join(","), u16::from(load < broker)))
}

fn direct_address(place: &Place, shard: u16) -> SocketAddr {
    SocketAddr::new(place.address.ip(), place.address.port() + DIRECT_PORT_OFFSET + shard)
}

fn measure(stage: &mut Stage<'_>, route: Route, point: &str, owner: u16) -> Result<Sample> {
    let topic = stage.topic("routing", 2)?;
    let (direct, http) = (direct_address(stage.place, owner), metrics_address(stage.cluster));
    let leaders = Admin::connect(direct)?.leaders(&topic)?;
    let partition = leaders.get(&direct).context("the shard has no partition")?[0];
    let connect = || match route {
        Route::OneShard => Connection::open(stage.place.address),
        Route::OtherShard | Route::Moved => connect_to_shard(stage.place.address, http, 1 - owner),
        Route::Direct => Connection::open(direct),
    };
    let (writing, reading, identity) = (connect()?, connect()?, stage.identity()?);
    let before = scrape(http)?;
    let window = stage.window(stage.settings.seconds);
    let plan = OpenLoop {
        partitions: vec![partition],
        record_bytes: 256,
        per_second: RECORDS_PER_SECOND,
        ..super::paced::steady(&topic, window.end_ns)
    };
    let mut engine = Engine::new()?;
    engine.add(Box::new(OpenLoopProducer::new(plan, writing, Some(identity))))?;
    engine.add(Box::new(Consumer::new(reading, &topic, vec![partition], true, window.end_ns)))?;
    let mut recorder = Recorder::new(window);
    let usage = stage.run(&mut engine, &mut recorder)?;
    let mut sample = stage.sample(22, point);
    sample.take_load(&recorder, usage);
    let after = scrape(http)?;
    let added = |series| anyhow::Ok(value(&after, series)? - value(&before, series)?);
    sample.set("cross-shard requests", added("millrace_cross_shard_requests_total")?);
    sample.set("connections moved", added("millrace_connection_moves_total")?);
    Ok(sample)
}

/// Connects until the kernel chooses `shard`, which its count of requests shows.
fn connect_to_shard(address: SocketAddr, http: SocketAddr, shard: u16) -> Result<Connection> {
    let series = format!("millrace_shard_requests_total{{shard=\"{shard}\"}}");
    for _ in 0..CONNECTION_ATTEMPTS_MAX {
        let (mut connection, before) =
            (Connection::open(address)?, value(&scrape(http)?, &series)?);
        connection.stream().set_nonblocking(false)?;
        send_request(&mut connection, 0, &ApiVersionsRequest::default())?;
        let (mut stream, mut length) = (connection.stream(), [0; 4]);
        stream.read_exact(&mut length)?;
        let length = u64::from(u32::from_be_bytes(length));
        ensure!(std::io::copy(&mut stream.take(length), &mut std::io::sink())? == length);
        connection.stream().set_nonblocking(true)?;
        if value(&scrape(http)?, &series)? > before {
            return Ok(connection);
        }
    }
    bail!("shard {shard} accepted none of {CONNECTION_ATTEMPTS_MAX} connections")
}

fn value(page: &str, series: &str) -> Result<f64> {
    let found = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    Ok(found.with_context(|| format!("the node does not report {series}"))?.parse()?)
}
