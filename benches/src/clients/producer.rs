//! Measures a producer in another program, which writes as fast as it can until it is killed.
//!
//! It has the load's CPU, so its rate may be its own limit. The broker's costs compare either way.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use testkit::Node;

use crate::load::{Payload, Recorder, Window};
use crate::results::Sample;
use crate::stage::{DEFAULT_BATCHES, Meter, Stage};
use crate::systems::{Cluster, kafka, pinned};
use crate::wire::Admin;

pub const VALUE_BYTES: usize = 1024;
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// `command` gets the topic. The window opens `lead_in` seconds after the first record.
pub fn measure_producer(
    stage: &mut Stage<'_>,
    lead_in: f64,
    command: impl FnOnce(&str) -> Result<Command>,
) -> Result<Vec<Sample>> {
    let topic = stage.topic("client", DEFAULT_BATCHES.partitions)?;
    let (given, mut command) =
        (command(&topic)?, pinned(&stage.settings.load_cpu.to_string(), false));
    command.arg(given.get_program()).args(given.get_args());
    DEFAULT_BATCHES.reach_steady_state(stage)?;
    let leaders = stage.leaders(&topic)?;
    let records = || -> Result<i64> {
        let of = |node: &_| {
            Admin::connect(*node)?.wait_for_records(&topic, DEFAULT_BATCHES.partitions, 0)
        };
        leaders.keys().map(of).sum()
    };
    let (probes, meter) = (records()?, Meter::new(stage));
    let mut producer = Node::new(command, stage.cluster.dir().join("producer.log"));
    producer.start()?;
    producer.wait_until(START_TIMEOUT, |_| records().is_ok_and(|count| count > probes))?;
    let pid = Vec::from_iter(producer.pid());
    let after = |seconds: f64| {
        std::thread::sleep(Duration::from_secs_f64(seconds));
        anyhow::Ok((records()?, meter.read().with_load(&pid)))
    };
    let ((first, start), (last, end)) = (after(lead_in)?, after(stage.settings.seconds)?);
    producer.check_alive().context("the producer has failed")?;
    let usage = start.until(&end);
    let mut recorder = Recorder::new(Window::after(0.0, usage.seconds));
    recorder.acked_records = (last - first).try_into()?;
    recorder.acked_bytes = recorder.acked_records * VALUE_BYTES as u64;
    let mut sample = stage.saturated_sample(&recorder, usage);
    sample.metrics.remove("requests/s");
    sample.set("client CPU", 100.0 * usage.load_cpu_s / usage.seconds);
    Ok(vec![sample])
}

/// Kafka's `kafka-producer-perf-test`, to which producer properties can be appended. It reads its
/// records from a file, since it would otherwise generate every byte during the run.
pub fn perf_test(cluster: &Cluster, topic: &str, bytes: usize, records: u32) -> Result<Command> {
    const PAYLOADS: usize = 100;
    let mut lines = Payload::new(5).bytes(PAYLOADS * (bytes + 1));
    for line in lines.chunks_mut(bytes + 1) {
        line.iter_mut().for_each(|byte| *byte = b'a' + *byte % 26);
        line[bytes] = b'\n';
    }
    let payloads = cluster.dir().join("payloads");
    std::fs::write(&payloads, lines)?;
    let mut command =
        kafka::java("org.apache.kafka.tools.ProducerPerformance", "-Xms512m -Xmx512m")?;
    command.args(["--topic", topic, "--throughput", "-1", "--num-records", &records.to_string()]);
    command.arg("--payload-file").arg(payloads);
    command.args(["--producer-props", &format!("bootstrap.servers={}", cluster.address())]);
    Ok(command)
}
