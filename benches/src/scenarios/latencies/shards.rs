//! What a hop between shards adds to a request, and the two ways to avoid it.
//!
//! One producer and one consumer use one partition with `memory` durability. With two shards the
//! partition's shard has the broker's CPU, as the only shard has in the first point; if the broker
//! has one CPU, the other shard shares that of the load generator.

use std::collections::BTreeSet;
use std::io::Read;
use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use protocol::messages::ApiVersionsRequest;

use crate::load::{Consumer, Engine, OpenLoop, OpenLoopProducer, Wait};
use crate::results::Sample;
use crate::stage::{Paced, Settings, Stage};
use crate::systems::{Cluster, Durability, Place};
use crate::wire::{Admin, Connection, send_request};

const HOPS: &str = "millrace_cross_shard_requests_total";
const MOVES: &str = "millrace_connection_moves_total";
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
    let (two_cpus, owner) = cpus(place, settings.load_cpu);
    // The headline has only medians, so its points share one window.
    let seconds = settings.seconds / if settings.is_headline { POINTS.len() as f64 } else { 1.0 };
    // Without a disk write, the load's own wake-up would be most of the latency.
    let settings = &Settings { seconds, wait: Wait::Spin, ..settings.clone() };
    let run_point = |(route, point): (Route, &str)| {
        let (shards, broker_cpus, owner) = match route {
            Route::OneShard => (1, place.broker_cpus.clone(), 0),
            _ => (2, two_cpus.clone(), owner),
        };
        let place = &Place { broker_cpus, ..place.clone() };
        let lines = format!(
            "millrace.shards={shards}\nmillrace.connection.move.enable={}\n\
             listeners=PLAINTEXT://{},DIRECT://{}\nmillrace.shard.direct.listeners=DIRECT\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,DIRECT:PLAINTEXT",
            route != Route::OtherShard,
            place.address,
            direct_address(place, 0),
        );
        let cluster = Cluster::configured(place, |it| {
            it.add_settings(&lines).and_then(|()| it.add_metrics_listeners())
        })?;
        measure(&mut Stage::new(&cluster, Durability::Memory, settings)?, route, point, owner)
    };
    POINTS.into_iter().map(run_point).collect()
}

/// The CPUs of a node with two shards, and the shard that runs on the broker's own CPU.
fn cpus(place: &Place, load: usize) -> (String, u16) {
    let Ok(broker) = place.broker_cpus.parse::<usize>() else {
        return (place.broker_cpus.clone(), 0);
    };
    let all: Vec<_> = BTreeSet::from([broker, load]).iter().map(usize::to_string).collect();
    (all.join(","), u16::from(load < broker))
}

fn direct_address(place: &Place, shard: u16) -> SocketAddr {
    SocketAddr::new(place.address.ip(), place.address.port() + DIRECT_PORT_OFFSET + shard)
}

fn measure(stage: &mut Stage<'_>, route: Route, point: &str, owner: u16) -> Result<Sample> {
    let topic = stage.topic("routing", 2)?;
    let (direct, cluster) = (direct_address(stage.place, owner), stage.cluster);
    let leaders = Admin::connect(direct)?.leaders(&topic)?;
    let partition = leaders.get(&direct).context("the shard has no partition")?[0];
    let connect = || match route {
        Route::OneShard => Connection::open(stage.place.address),
        Route::OtherShard | Route::Moved => connect_to_shard(cluster, 1 - owner),
        Route::Direct => Connection::open(direct),
    };
    let (writing, reading, identity) = (connect()?, connect()?, stage.identity()?);
    let (hops, moves) = (cluster.metric(HOPS)?, cluster.metric(MOVES)?);
    let plan = OpenLoop { partitions: vec![partition], ..Paced::small(1_000).plan(&topic) };
    let mut engine = Engine::new()?;
    engine.add(Box::new(OpenLoopProducer::new(plan, writing, Some(identity))))?;
    engine.add(Box::new(Consumer::new(reading, &topic, vec![partition], true)))?;
    let mut sample = stage.measure_paced(engine, point)?;
    sample.set("cross-shard requests", cluster.metric(HOPS)? - hops);
    sample.set("connections moved", cluster.metric(MOVES)? - moves);
    Ok(sample)
}

/// Connects until the kernel chooses `shard`, which its count of requests shows.
fn connect_to_shard(cluster: &Cluster, shard: u16) -> Result<Connection> {
    let series = format!("millrace_shard_requests_total{{shard=\"{shard}\"}}");
    for _ in 0..CONNECTION_ATTEMPTS_MAX {
        let (mut connection, before) =
            (Connection::open(cluster.address())?, cluster.metric(&series)?);
        connection.stream().set_nonblocking(false)?;
        send_request(&mut connection, 0, &ApiVersionsRequest::default())?;
        let (mut stream, mut length) = (connection.stream(), [0; 4]);
        stream.read_exact(&mut length)?;
        let length = u64::from(u32::from_be_bytes(length));
        ensure!(std::io::copy(&mut stream.take(length), &mut std::io::sink())? == length);
        connection.stream().set_nonblocking(true)?;
        if cluster.metric(&series)? > before {
            return Ok(connection);
        }
    }
    bail!("shard {shard} accepted none of {CONNECTION_ATTEMPTS_MAX} connections")
}
