//! Validates the load generator: compares the throughput it measures with that of
//! `kafka-producer-perf-test`, alternating between the two with the same settings and nodes.
//!
//! One idempotent producer with acks=all keeps five 1 MB requests in flight. The results can only
//! agree if the broker is the bottleneck. To keep the Java producer on its one CPU from being the
//! bottleneck, records are 8 KiB.

use anyhow::{Context, Result, bail};

use crate::clients::perf_test;
use crate::load::{BatchTemplate, Engine, Payload, Saturate};
use crate::results::Sample;
use crate::stage::{Stage, run_topics};

const PARTITIONS: i32 = 16;
const RECORD_BYTES: usize = 8192;
const BATCH_BYTES: usize = 1_000_000;
const ROUNDS: usize = 3;
/// Records per run of Kafka's tool: enough for at least four of its reports at up to 300 MB/s.
const RECORDS: u32 = 800_000;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let measure = |_| {
        let (ours, theirs, name) = (ours(stage)?, theirs(stage)?, stage.system.name());
        let both = format!("{ours:.0} MB/s here, {theirs:.0} MB/s by kafka-producer-perf-test");
        println!("{name} {:?}: {both}", stage.durability);
        run_topics::remove(stage.cluster.address())?;
        let mut sample = stage.sample("maximum");
        sample.set("MB/s in", ours);
        sample.set("MB/s, Kafka's tool", theirs);
        Ok(sample)
    };
    (0..ROUNDS).map(measure).collect()
}

fn ours(stage: &mut Stage<'_>) -> Result<f64> {
    let topic = stage.topic("ours", PARTITIONS)?;
    let template = BatchTemplate::fill(&mut Payload::new(4), RECORD_BYTES, BATCH_BYTES)?;
    let mut engine = Engine::new()?;
    for (leader, partitions) in stage.leaders(&topic)? {
        stage.add_saturating(&mut engine, leader, Saturate::new(&topic, partitions), &template)?;
    }
    let mut recorder = stage.recorder()?;
    stage.run(&mut engine, &mut recorder)?;
    Ok(recorder.acked_records as f64 * RECORD_BYTES as f64 / 1e6 / recorder.window.seconds())
}

fn theirs(stage: &mut Stage<'_>) -> Result<f64> {
    let topic = stage.topic("theirs", PARTITIONS)?;
    let output = perf_test(stage.cluster, &topic, RECORD_BYTES, RECORDS)?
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
