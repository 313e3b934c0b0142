//! From a record's due time to its consumer, with each client library, on a tuned node.

use std::process::Command;

use anyhow::Result;
use millrace_client::Options;

use crate::clients::{
    Feed, Load, Progress, Stack, client_options, histogram, program, rdkafka_program,
};
use crate::clock::now_ns;
use crate::load::Window;
use crate::results::Sample;
use crate::stage::{Settings, Stage, rest, warm_up};
use crate::systems::{Cluster, Place};

/// How the threads of a program on librdkafka wait. They share a CPU with the library's threads, so
/// either can be faster, and both are measured.
const WAITS: [&str; 2] = ["polling", "blocking"];

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let stacks = Stack::chosen(settings, |stack| stack.broker() == Some(place.system))?;
    let rdkafka = || rdkafka_program("rdkafka_load", place);
    stacks.iter().any(|stack| stack.uses_rdkafka()).then(rdkafka).transpose()?;
    let cluster = Cluster::configured(place, Cluster::tune_for_latency)?;
    warm_up(&cluster, settings)?;
    settings.for_each_durability(|durability| {
        let (mut stage, mut samples) = (Stage::new(&cluster, durability, settings)?, Vec::new());
        rest(&stage);
        for load in Load::all(&stacks, durability, &cluster.pids(), (place, settings)) {
            let options = client_options(&cluster, load.stack);
            if load.stack.uses_millrace_client() {
                samples.push(of_millrace_client(options, &stage.topic("trading", 1)?, load)?);
                continue;
            }
            for wait in WAITS {
                let mut command = Command::new(rdkafka()?);
                command.args([&options.bootstrap, &stage.topic("trading", 1)?, wait]);
                samples
                    .push(Sample { variant: wait.to_owned(), ..program::measure(command, load)? });
            }
        }
        for sample in &mut samples {
            sample.set("broker CPU", 100.0 * sample.usage.broker_cpu_s / sample.usage.seconds);
            stage.check_overload(sample)?;
        }
        Ok(samples)
    })
}

fn of_millrace_client(options: Options, topic: &str, load: Load<'_>) -> Result<Sample> {
    let (mut latencies_ns, before) = (histogram(), load.snapshot());
    let mut feed = Feed::open(options, topic, load.per_second)?;
    let start_ns = feed.begin_ns() + load.lead_in_ns;
    let window = Window { start_ns, end_ns: start_ns + load.window_ns };
    feed.run_until(window.end_ns, &mut |progress| {
        if let Progress::Consumed { due_ns } = progress
            && window.contains(due_ns)
        {
            latencies_ns.saturating_record(now_ns() - due_ns);
        }
    })?;
    let mut sample = load.sample(&latencies_ns, before.until(&load.snapshot()));
    let paused = feed.paused_ns() as f64 / (now_ns() - feed.begin_ns()) as f64;
    sample.set("gaps between polls", 100.0 * paused);
    Ok(sample)
}
