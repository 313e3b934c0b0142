//! A link and MirrorMaker 2 copy the same backlog between the same two nodes.
//!
//! The link's time includes its creation. MirrorMaker's begins with its first record, so it leaves
//! out the start of the JVM, and MirrorMaker runs on the load generator's CPUs, beside the
//! brokers'.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context, Result};
use testkit::Process;

use crate::host::{cpu_seconds, resident_bytes};
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Cluster, Durability, Place, System, kafka};
use crate::wire::Admin;

const MEGABYTES: [u32; 2] = [50, 500];
const RECORD_BYTES: i64 = 1000;
const PARTITIONS: i32 = 16;
const TOPIC: &str = "backlog";
const MIRROR_MAKER: &str = "org.apache.kafka.connect.mirror.MirrorMaker";
/// Tuned for throughput, with larger batches and polls than the defaults. Checkpoints stay enabled:
/// MirrorMaker always creates their connector, which rejects `emit.checkpoints.enabled=false`. The
/// source has no groups, so the connector runs no task.
const MIRROR_MAKER_SETTINGS: &str = "clusters=source,target\nsource->target.enabled=true\n\
    topics=backlog\ntasks.max=1\nemit.heartbeats.enabled=false\n\
    sync.topic.acls.enabled=false\nplugin.discovery=service_load\nreplication.factor=1\n\
    config.storage.replication.factor=1\noffset.storage.replication.factor=1\n\
    status.storage.replication.factor=1\noffset-syncs.topic.replication.factor=1\n\
    checkpoints.topic.replication.factor=1\nheartbeats.topic.replication.factor=1\n\
    offset.storage.partitions=1\nstatus.storage.partitions=1\n\
    source.consumer.max.poll.records=10000\nsource.consumer.receive.buffer.bytes=-1\n\
    target.producer.batch.size=524288\ntarget.producer.linger.ms=10\n\
    target.producer.send.buffer.bytes=-1\ntarget.producer.buffer.memory=134217728\n";

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let sizes = settings.rates(if settings.quick { &MEGABYTES[..1] } else { &MEGABYTES });
    sizes.iter().map(|megabytes| run_size(*megabytes, place)).collect()
}

fn run_size(megabytes: u32, place: &Place) -> Result<Sample> {
    let address = SocketAddr::new(place.address.ip(), place.address.port() + 2);
    let (source, target) =
        (Cluster::plain(place)?, Cluster::plain(&Place { address, ..place.clone() })?);
    let records = i64::from(megabytes) * 1_000_000 / RECORD_BYTES;
    let fill =
        format!("perf produce {TOPIC} -r max -n {records} -s {RECORD_BYTES} -p {PARTITIONS}");
    source.command(fill.split(' '))?;

    let (brokers, gigabytes) =
        ([source.pids(), target.pids()].concat(), f64::from(megabytes) / 1e3);
    let mut admin = Admin::connect(target.address())?;
    let (began, cpu) = (Instant::now(), cpu_seconds(&brokers));
    target.command([
        "link",
        "create",
        "bench",
        "--source",
        &source.address().to_string(),
        "--topics",
        TOPIC,
    ])?;
    admin.wait_for_records(TOPIC, PARTITIONS, records)?;
    let link_rate = f64::from(megabytes) / began.elapsed().as_secs_f64();
    let mut sample = Sample::new(&format!("{megabytes} MB"), System::Millrace, Durability::Synced);
    sample.set("MB/s in", link_rate);
    sample.set("CPU per GB", (cpu_seconds(&brokers) - cpu) / gigabytes);
    sample.set("resident", resident_bytes(&target.pids()) as f64 / f64::from(1 << 20));

    let mirror_maker = start_mirror_maker(target.dir(), &source, &target)?;
    let (all, copy) = ([brokers, vec![mirror_maker.id()]].concat(), format!("source.{TOPIC}"));
    let first =
        admin.wait_for_records(&copy, PARTITIONS, 1).context("MirrorMaker copied nothing")?;
    let (began, cpu) = (Instant::now(), cpu_seconds(&all));
    admin.wait_for_records(&copy, PARTITIONS, records)?;
    let timed_gigabytes = ((records - first) * RECORD_BYTES) as f64 / 1e9;
    let rate = timed_gigabytes * 1e3 / began.elapsed().as_secs_f64();
    sample.set("MB/s, MirrorMaker", rate);
    sample.set("CPU per GB, MirrorMaker", (cpu_seconds(&all) - cpu) / timed_gigabytes);
    sample.set("link over MirrorMaker", link_rate / rate);
    Ok(sample)
}

fn start_mirror_maker(dir: &Path, source: &Cluster, target: &Cluster) -> Result<Process> {
    let (file, source, target) = (dir.join("mm2.properties"), source.address(), target.address());
    let addresses =
        format!("source.bootstrap.servers={source}\ntarget.bootstrap.servers={target}\n");
    std::fs::write(&file, addresses + MIRROR_MAKER_SETTINGS)?;
    let mut command = kafka::java(MIRROR_MAKER, "-Xms1g -Xmx1g -XX:+UseParallelGC")?;
    Process::spawn(command.arg(file).args(["--clusters", "target"]).stdout(Stdio::null()))
}
