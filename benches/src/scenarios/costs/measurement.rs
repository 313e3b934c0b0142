//! Runs a paced producer and a consumer in another program, on new nodes for each number of shards,
//! and divides the work of all nodes by the records.
//!
//! The shards share the broker's CPUs, so there is no latency to report.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testkit::Node;

use crate::clients::program::source;
use crate::clients::{VALUE_BYTES, rdkafka_program, rdkafka_version};
use crate::host::Usage;
use crate::results::Sample;
use crate::scenarios::NotApplicable;
use crate::stage::{Meter, Settings, Stage};
use crate::systems::{Cluster, Place, kafka, pinned, tls_address};

const SHARDS: [i32; 3] = [1, 4, 16];
const QUICK_SHARDS: [i32; 2] = [1, 4];
/// Each shard of three nodes with 16 shards leads four.
const PARTITIONS: i32 = 192;
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// A scrape wakes every shard, so frequent ones would delay the start of the client.
const SCRAPE_INTERVAL: Duration = Duration::from_millis(200);
/// A consumer that lags further reads many records with one fetch, which costs less.
const CONSUMED_SHARE_MIN: f64 = 0.9;
/// The first compiler alone is fast enough for the rate, and finishes within the lead-in.
const JVM_OPTIONS: &str = "-Xms256m -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1";

#[derive(Clone, Copy)]
pub enum Client {
    Librdkafka { has_keys: bool },
    Java,
}

impl Client {
    /// The arguments that both programs take remain to be added.
    fn command(self, place: &Place) -> Result<Command> {
        match self {
            Client::Librdkafka { has_keys } => {
                let has_library = rdkafka_version().is_ok();
                ensure!(has_library, NotApplicable("it needs librdkafka-dev and pkg-config"));

                let mut command = Command::new(rdkafka_program("rdkafka_paced", place)?);
                command.arg(if has_keys { "keys" } else { "no-keys" });
                Ok(command)
            }
            Client::Java => {
                let has_java = Command::new("java").arg("-version").output().is_ok();
                ensure!(has_java, NotApplicable("it needs a JDK and Maven"));

                kafka::java(&source("JavaPaced.java").to_string_lossy(), JVM_OPTIONS)
            }
        }
    }
}

/// Counters of the nodes' metrics, summed over all nodes.
#[derive(Clone, Copy)]
struct Traffic {
    records: f64,
    requests: f64,
    produced_bytes: f64,
    fetched_bytes: f64,
    wal_syncs: f64,
}

impl Traffic {
    fn read(cluster: &Cluster) -> Result<Traffic> {
        let [records, requests, produced_bytes, fetched_bytes, wal_syncs] = cluster.metrics([
            "millrace_produce_records_total",
            "millrace_produce_requests_total",
            "millrace_produce_bytes_total",
            "millrace_fetch_bytes_total",
            "millrace_shard_wal_sync_seconds_count",
        ])?;

        Ok(Traffic { records, requests, produced_bytes, fetched_bytes, wal_syncs })
    }

    fn since(self, start: Traffic) -> Traffic {
        Traffic {
            records: self.records - start.records,
            requests: self.requests - start.requests,
            produced_bytes: self.produced_bytes - start.produced_bytes,
            fetched_bytes: self.fetched_bytes - start.fetched_bytes,
            wal_syncs: self.wal_syncs - start.wal_syncs,
        }
    }

    fn has_consumer_kept_up(self) -> bool {
        self.records > 0.0 && self.fetched_bytes >= CONSUMED_SHARE_MIN * self.produced_bytes
    }
}

/// One sample for each durability, number of shards and rate. `--partitions` replaces the numbers
/// of shards, and `--rate` the records per second.
pub fn measure(
    place: &Place,
    settings: &Settings,
    client: Client,
    per_second: u32,
) -> Result<Vec<Sample>> {
    let settings = &Settings { counts_system_calls: true, ..settings.clone() };
    let program = client.command(place)?;

    settings.for_each_durability(|durability| {
        let mut samples = Vec::new();
        for &rate in settings.rates(&[per_second]) {
            for &shards in settings.sizes(&QUICK_SHARDS, &SHARDS) {
                let cluster = start_nodes(place, shards)?;
                let mut stage = Stage::new(&cluster, durability, settings)?;
                let (traffic, usage) = run_window(&mut stage, &program, rate)?;

                let mut sample = stage.sample(&format!("{rate}/s, {shards} shard(s)"));
                set_costs(&mut sample, traffic, usage)?;
                samples.push(sample);
            }
        }
        Ok(samples)
    })
}

fn start_nodes(place: &Place, shards: i32) -> Result<Cluster> {
    ensure!(shards > 0, "a number of shards must be positive");

    Cluster::configured(place, |cluster| {
        if place.nodes > 1 {
            cluster.add_tls_for_clients_and_peers()?;
        } else {
            cluster.add_tls_listeners()?;
        }
        cluster.add_metrics_listeners()?;
        cluster.add_settings(&format!("millrace.shards={shards}"))
    })
}

fn run_window(stage: &mut Stage<'_>, program: &Command, rate: u32) -> Result<(Traffic, Usage)> {
    let topic = stage.topic("costs", PARTITIONS)?;
    let cluster = stage.cluster;

    let mut command = pinned(&stage.settings.load_cpu.to_string(), false);
    command.arg(program.get_program()).args(program.get_args());
    command.arg(tls_address(cluster.address()).to_string()).arg(cluster.authority_file());
    command.args([topic, PARTITIONS.to_string(), rate.to_string(), VALUE_BYTES.to_string()]);

    let idle = Traffic::read(cluster)?;
    let mut client = Node::new(command, cluster.dir().join("client.log"));
    client.start()?;
    client.wait_until(START_TIMEOUT, |_| {
        std::thread::sleep(SCRAPE_INTERVAL);
        Traffic::read(cluster).is_ok_and(|now| now.since(idle).has_consumer_kept_up())
    })?;

    let meter = Meter::new(stage);
    let pid = Vec::from_iter(client.pid());
    std::thread::sleep(Duration::from_secs_f64(stage.settings.lead_in));

    // The scrapes lie outside the meter's window, so their work is not counted.
    let traffic_before = Traffic::read(cluster)?;
    let usage_before = meter.read().with_load(&pid);
    std::thread::sleep(Duration::from_secs_f64(stage.settings.seconds));
    let usage = usage_before.until(&meter.read().with_load(&pid));
    let traffic = Traffic::read(cluster)?.since(traffic_before);

    client.check_alive().context("the client has failed")?;
    Ok((traffic, usage))
}

fn set_costs(sample: &mut Sample, traffic: Traffic, usage: Usage) -> Result<()> {
    let Traffic { records, produced_bytes, fetched_bytes, .. } = traffic;
    ensure!(
        traffic.has_consumer_kept_up(),
        "the consumer read {fetched_bytes} of {produced_bytes} bytes; lower --rate"
    );

    sample.set("records/s", records / usage.seconds);
    sample.set("records per request", records / traffic.requests);
    sample.set("broker CPU", 100.0 * usage.broker_cpu_s / usage.seconds);

    sample.set("CPU per record", usage.broker_cpu_s * 1e6 / records);
    sample.set("context switches per record", usage.broker_switches as f64 / records);
    sample.set("WAL syncs per record", traffic.wal_syncs / records);
    sample.set("device KiB per record", usage.broker_write_bytes as f64 / 1024.0 / records);
    if let Some(calls) = usage.system_calls {
        sample.set("system calls per record", calls as f64 / records);
    }

    sample.usage = usage;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::systems::{Durability, System};

    const TRAFFIC: Traffic = Traffic {
        records: 1_000.0,
        requests: 250.0,
        produced_bytes: 1e6,
        fetched_bytes: 1e6,
        wal_syncs: 750.0,
    };

    fn costs(traffic: Traffic) -> Result<Sample> {
        let mut sample = Sample::new("", System::Millrace, Durability::Synced);
        let usage = Usage { seconds: 10.0, broker_cpu_s: 0.5, ..Usage::default() };

        set_costs(&mut sample, traffic, usage).map(|()| sample)
    }

    #[test]
    fn costs_are_per_record_and_uncounted_system_calls_are_not_zero() {
        let sample = costs(TRAFFIC).unwrap();

        assert_eq!(sample.get("CPU per record"), 500.0);
        assert_eq!(sample.get("WAL syncs per record"), 0.75);
        assert_eq!(sample.get("records per request"), 4.0);
        assert!(!sample.metrics.contains_key("system calls per record"));
    }

    #[test]
    fn a_window_without_records_or_with_a_lagging_consumer_has_no_costs() {
        let lagging = Traffic { fetched_bytes: 5e5, ..TRAFFIC };

        for traffic in [TRAFFIC.since(TRAFFIC), lagging] {
            let error = costs(traffic).unwrap_err().to_string();
            assert!(error.contains("the consumer read"), "{error}");
        }
    }
}
