//! Validates the load generator: compares the throughput it measures with that of
//! `kafka-producer-perf-test`, alternating between the two with the same settings and nodes.
//!
//! One idempotent producer with acks=all keeps five 1 MB requests in flight. The results can only
//! agree if the broker is the bottleneck. To keep the Java producer on its one CPU from being the
//! bottleneck, records are 8 KiB and Kafka's tool reads them from a file; otherwise it generates
//! every byte of every record during the run.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::load::{BatchTemplate, Engine, Payload, Recorder, Saturate, SaturatingProducer};
use crate::scenarios::{Settings, Stage, warm_up};
use crate::systems::{Cluster, Durability, Place, System, kafka_tool};
use crate::wire::Connection;

const PARTITIONS: i32 = 16;
const RECORD_BYTES: usize = 8192;
const BATCH_BYTES: usize = 1_000_000;
const ROUNDS: usize = 3;
/// Records per run of Kafka's tool: enough for at least four of its reports at up to 300 MB/s.
const RECORDS: u32 = 800_000;
/// Number of records in the payload file that Kafka's tool samples from.
const PAYLOADS: usize = 100;

/// Throughput measured by each generator, in megabytes (10^6) of records per second.
pub struct Agreement {
    pub ours: f64,
    pub theirs: f64,
}

pub fn run(
    system: System,
    durability: Durability,
    place: &Place,
    settings: &Settings,
) -> Result<Vec<Agreement>> {
    System::Kafka.prepare()?;
    system.prepare()?;
    let dir = tempfile::Builder::new().prefix("agreement-").tempdir_in(&place.dir)?;
    let mut cluster = Cluster::format(system, dir.path(), place)?;
    cluster.start()?;
    cluster.ready()?;
    let payloads = dir.path().join("payloads");
    fs::write(&payloads, lines_of_text()).context("failed to write payloads")?;
    let mut agreements = Vec::new();
    {
        let mut stage = Stage::new(&cluster, system, durability, settings, place)?;
        warm_up(&mut stage, settings.warm_up)?;
        for _ in 0..ROUNDS {
            let (ours, theirs) = (ours(&mut stage)?, theirs(&mut stage, &payloads)?);
            agreements.push(Agreement { ours, theirs });
        }
    }
    cluster.kill()?;
    Ok(agreements)
}

fn ours(stage: &mut Stage<'_>) -> Result<f64> {
    let topic = stage.topic("ours", PARTITIONS)?;
    let template = BatchTemplate::fill(&mut Payload::new(4), RECORD_BYTES, BATCH_BYTES)?;
    let identity = stage.identity()?;
    let window = stage.window(stage.settings.seconds);
    let mut engine = Engine::new()?;
    for (leader, partitions) in stage.leaders(&topic)? {
        let plan = Saturate {
            topic: topic.clone(),
            partitions,
            batches_per_request: 1,
            in_flight_max: 5,
            end_ns: window.end_ns,
        };
        let connection = Connection::open(leader)?;
        let producer = SaturatingProducer::new(plan, connection, identity, template.clone());
        engine.add(Box::new(producer))?;
    }
    let mut recorder = Recorder::new(window);
    stage.run(&mut engine, &mut recorder)?;
    Ok(recorder.acked_records as f64 * RECORD_BYTES as f64 / 1e6 / window.seconds())
}

fn theirs(stage: &mut Stage<'_>, payloads: &Path) -> Result<f64> {
    let topic = stage.topic("theirs", PARTITIONS)?;
    let output = kafka_tool("org.apache.kafka.tools.ProducerPerformance", "-Xms512m -Xmx512m")?
        .args(["--topic", &topic, "--throughput", "-1"])
        .args(["--num-records", &RECORDS.to_string()])
        .arg("--payload-file")
        .arg(payloads)
        .arg("--producer-props")
        .arg(format!("bootstrap.servers={}", stage.cluster.address()))
        .args(["acks=all", "enable.idempotence=true", "linger.ms=5", "compression.type=none"])
        .arg(format!("batch.size={BATCH_BYTES}"))
        .args(["buffer.memory=67108864", "max.in.flight.requests.per.connection=5"])
        .output()
        .context("java is needed to run kafka-producer-perf-test")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let Some(records) = records_per_second(&text) else {
        bail!("kafka-producer-perf-test: {text}{}", String::from_utf8_lossy(&output.stderr));
    };
    Ok(records * RECORD_BYTES as f64 / 1e6)
}

/// Records of printable characters, one per line.
fn lines_of_text() -> Vec<u8> {
    let mut bytes = Payload::new(5).bytes(PAYLOADS * (RECORD_BYTES + 1));
    for line in bytes.chunks_mut(RECORD_BYTES + 1) {
        line.iter_mut().for_each(|byte| *byte = b'a' + *byte % 26);
        line[RECORD_BYTES] = b'\n';
    }
    bytes
}

/// The mean of the tool's five-second reports, excluding the first, during which the JVM warms up.
/// Each line is `N records sent, R records/sec (M MB/sec), ...`; the last one is a summary.
fn records_per_second(text: &str) -> Option<f64> {
    let rate = |line: &str| line.split(',').nth(1)?.split_whitespace().next()?.parse::<f64>().ok();
    let rates: Vec<f64> =
        text.lines().filter(|line| line.contains("records/sec")).filter_map(rate).collect();
    let warm = rates.get(1..rates.len().checked_sub(1)?).filter(|warm| !warm.is_empty())?;
    Some(warm.iter().sum::<f64>() / warm.len() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_payload_file_has_records_of_the_compared_size() {
        let text = String::from_utf8(lines_of_text()).unwrap();
        assert_eq!(text.lines().count(), PAYLOADS);
        assert!(text.lines().all(|line| line.len() == RECORD_BYTES));
    }

    #[test]
    fn the_rate_excludes_the_warm_up_report_and_the_summary() {
        let text = "10 records sent, 2.0 records/sec (0.00 MB/sec), 2.0 ms avg latency.\n\
                    500 records sent, 100.0 records/sec (0.10 MB/sec), 2.0 ms avg latency.\n\
                    1000 records sent, 200.0 records/sec (0.20 MB/sec), 2.0 ms avg latency.\n\
                    1510 records sent, 90.967150 records/sec (0.09 MB/sec), 90 ms avg\n";
        assert_eq!(records_per_second(text), Some(150.0));
        assert_eq!(records_per_second("1 records sent, 3.0 records/sec (0.1 MB/sec)"), None);
        assert_eq!(records_per_second("no such host"), None);
    }
}
