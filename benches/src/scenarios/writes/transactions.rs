//! Transactions that write one record to each partition of a topic.
//!
//! Each producer is a thread that runs one transaction at a time. EndTxn may be acknowledged before
//! the markers are written, so `commit` alone hides their cost. It shows in `visible`, the time
//! from EndTxn to a `read_committed` read, and in the rate of producers that never pause.

use std::time::Duration;

use anyhow::{Result, anyhow};

use crate::clock::now_ns;
use crate::load::{Payload, Recorder, Window};
use crate::results::Sample;
use crate::stage::{Meter, Stage};
use crate::systems::{Durability, System};
use crate::wire::TransactionalProducer;

const RECORD_BYTES: usize = 100;
const STATE_TOPIC: &str = "__transaction_state";

#[derive(Clone, Copy)]
struct Point {
    producers: usize,
    partitions: i32,
    /// The time from one transaction to the next; `None` for as fast as possible.
    interval_ms: Option<u64>,
}

const POINTS: [Point; 6] = [
    Point { producers: 8, partitions: 16, interval_ms: None },
    Point { producers: 1, partitions: 16, interval_ms: None },
    Point { producers: 1, partitions: 1, interval_ms: Some(10) },
    Point { producers: 1, partitions: 16, interval_ms: Some(10) },
    Point { producers: 1, partitions: 64, interval_ms: Some(10) },
    Point { producers: 1, partitions: 16, interval_ms: Some(100) },
];

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let points = if stage.settings.is_headline { &POINTS[..1] } else { &POINTS };
    points.iter().map(|point| run_point(stage, *point)).collect()
}

/// A transaction is only as durable as its coordinator's log, which exists once a producer has been
/// initialized. Millrace syncs the outcome with either durability.
fn configure_state_topic(stage: &mut Stage<'_>) -> Result<()> {
    let messages = match (stage.system, stage.durability) {
        (System::Millrace, _) => return Ok(()),
        (System::Kafka, Durability::Memory) => i64::MAX,
        (System::Kafka, Durability::Synced) => 1,
    };
    stage.admin.set_config(Some(STATE_TOPIC), "flush.messages", &messages.to_string())
}

fn run_point(stage: &mut Stage<'_>, point: Point) -> Result<Sample> {
    let Point { producers, partitions, interval_ms } = point;
    let topic = stage.topic("transactions", partitions)?;
    let leaders = stage.leaders(&topic)?;
    let init = |number| TransactionalProducer::init(&format!("{topic}-{number}"), &topic, &leaders);
    let all: Vec<_> = (0..producers).map(init).collect::<Result<_>>()?;
    configure_state_topic(stage)?;
    let meter = Meter::new(stage);
    let window = stage.window(stage.settings.seconds);
    let spawn = |producer| std::thread::spawn(move || transact(producer, interval_ms, window));
    let threads: Vec<_> = all.into_iter().map(spawn).collect();
    let [start, end] = [window.start_ns, window.end_ns].map(|at| {
        sleep_until(at);
        meter.read()
    });
    let mut total = Recorder::new(window);
    for thread in threads {
        let recorder = thread.join().map_err(|_| anyhow!("a producer panicked"))??;
        total.produce.add(&recorder.produce)?;
        total.end_to_end.add(&recorder.end_to_end)?;
    }
    let pace = interval_ms.map_or("unpaced".to_owned(), |ms| format!("every {ms} ms"));
    let mut sample = stage.sample(&format!("{producers} x {partitions} partitions, {pace}"));
    sample.latencies("commit", &total.produce);
    sample.latencies("visible", &total.end_to_end);
    sample.usage = start.until(&end);
    let transactions = total.produce.len() as f64;
    sample.set("transactions/s", transactions / window.seconds());
    sample.set("CPU per transaction", sample.usage.broker_cpu_s * 1e6 / transactions);
    sample.set_counts(sample.usage, transactions * f64::from(partitions) * RECORD_BYTES as f64);
    match interval_ms {
        None => stage.mark_saturated(&mut sample),
        Some(_) => stage.check_overload(&mut sample)?,
    }
    Ok(sample)
}

/// Records the latency of EndTxn as `produce`, and the time until it is visible as `end_to_end`.
fn transact(
    mut producer: TransactionalProducer,
    interval_ms: Option<u64>,
    window: Window,
) -> Result<Recorder> {
    let (mut recorder, value) = (Recorder::new(window), Payload::new(17).bytes(RECORD_BYTES));
    while now_ns() < window.end_ns {
        let began = now_ns();
        producer.send(&value)?;
        let sent = now_ns();
        producer.commit()?;
        recorder.produce_latency(now_ns(), sent);
        if let Some(interval_ms) = interval_ms {
            producer.wait_until_visible()?;
            recorder.end_to_end_latency(now_ns(), sent);
            sleep_until(began + interval_ms * 1_000_000);
        }
    }
    Ok(recorder)
}

fn sleep_until(at_ns: u64) {
    std::thread::sleep(Duration::from_nanos(at_ns.saturating_sub(now_ns())));
}
