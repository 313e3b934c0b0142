//! The order of a trading run: rounds of one block per system in alternating order, and then the
//! scenarios that need a cluster. The files are written after each block.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::aeron::{self, Aeron};
use super::latency::{self, Load, Measured};
use super::nodes::{self, with_cluster};
use super::rdkafka::{Rdkafka, WAITS};
use super::results::{LatencyWindow, Point, Results, Throughput};
use super::{Stack, echo, failover, markdown, throughput};
use crate::scenarios::{Settings, Stage, warm_up_new_nodes};
use crate::systems::{Cluster, Durability, KafkaThreads, Place, System};
use crate::{device, host, loopback};

const LATENCY: u8 = 80;
const THROUGHPUT: u8 = 81;
const FAILOVER: u8 = 82;
const ELECTIONS: u8 = 83;
const SCENARIOS: [u8; 4] = [LATENCY, THROUGHPUT, FAILOVER, ELECTIONS];
const IDLE_DEVICE_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Request {
    pub stacks: Vec<Stack>,
    /// Empty for all.
    pub scenarios: Vec<u8>,
    pub durabilities: Vec<Durability>,
    pub rounds: usize,
    /// The length of scenario 83.
    pub steady_seconds: f64,
    pub probes_host: bool,
    pub load_cpu: usize,
    pub place: Place,
    pub settings: Settings,
    pub out: PathBuf,
}

/// What runs on the broker's CPUs during a block.
#[derive(Clone, Copy, Debug)]
enum Block {
    Millrace,
    Kafka(KafkaThreads),
    Aeron(Durability),
    Echo(Durability),
}

struct Session<'a> {
    request: &'a Request,
    rdkafka: Option<Rdkafka>,
    aeron: Option<Aeron>,
    /// Whether the stacks of a block run in reverse order, as in every second round.
    is_reversed: bool,
    results: Results,
}

impl Request {
    fn has(&self, scenario: u8) -> bool {
        self.scenarios.is_empty() || self.scenarios.contains(&scenario)
    }

    /// The stacks that have something to measure on this broker, or on Aeron.
    fn stacks_on(&self, broker: Option<System>) -> impl Iterator<Item = Stack> {
        self.stacks.iter().copied().filter(move |stack| {
            stack.broker() == broker
                && *stack != Stack::Echo
                && (self.has(LATENCY) || (self.has(THROUGHPUT) && stack.uses_millrace_client()))
        })
    }

    fn uses(&self, broker: Option<System>) -> bool {
        self.stacks_on(broker).next().is_some()
    }

    fn blocks(&self) -> Vec<Block> {
        let mut blocks =
            Vec::from_iter(self.uses(Some(System::Millrace)).then_some(Block::Millrace));
        if self.uses(Some(System::Kafka)) {
            blocks.extend(self.place.kafka_threads.candidates().iter().copied().map(Block::Kafka));
        }
        if self.uses(None) {
            blocks.extend(self.durabilities.iter().copied().map(Block::Aeron));
        }
        if self.has(LATENCY) && self.stacks.contains(&Stack::Echo) {
            blocks.extend(self.durabilities.iter().copied().map(Block::Echo));
        }
        blocks
    }
}

pub fn run(request: &Request) -> Result<()> {
    let is_known = request.scenarios.iter().all(|number| SCENARIOS.contains(number));
    ensure!(is_known, "the scenarios of --trading are {SCENARIOS:?}");
    ensure!(!request.settings.rates.contains(&0), "a rate must be positive");
    ensure!(request.settings.seconds > 0.0, "--seconds must be positive");
    let can_run = |stack: &Stack| request.place.nodes == 1 || stack.replicates();
    ensure!(request.stacks.iter().all(can_run), "several nodes need the stacks that use TCP");
    let mut session = Session::prepare(request)?;
    let _bound = host::hold_cpu_latency_bound();
    let mut blocks = request.blocks();
    for round in 1..=request.rounds {
        for &block in &blocks {
            let name = format!("round {round} of {}, {block:?}", request.rounds);
            session.step(&name, |session| session.run_block(block))?;
        }
        blocks.reverse();
        session.is_reversed ^= true;
    }
    for scenario in [FAILOVER, ELECTIONS].into_iter().filter(|it| request.has(*it)) {
        session.step(&format!("scenario {scenario}"), |session| session.run_cluster(scenario))?;
    }
    println!("{}", markdown::page(&session.results));
    println!("report: {}", request.out.join("trading.md").display());
    ensure!(session.results.failures.is_empty(), "the report lacks the steps that failed");
    Ok(())
}

impl<'a> Session<'a> {
    /// Fetches and compiles everything before anything is timed.
    fn prepare(request: &'a Request) -> Result<Session<'a>> {
        let Request { place, settings, load_cpu, rounds, .. } = request;
        let mut conditions = host::facts(&place.dir);
        conditions.push(host::tuning());
        let mut add = |name: &str, value: String| conditions.push((name.to_owned(), value));
        System::Millrace.prepare()?;
        add("Millrace", System::Millrace.describe(place) + " millrace.tuning=latency");
        if request.has(FAILOVER) || request.has(ELECTIONS) {
            let added = nodes::CLUSTER_SETTINGS.trim().replace('\n', " ");
            add(
                "cluster",
                format!("{} nodes on the broker's CPUs, `disk`, {added}", failover::NODES),
            );
        }
        if request.uses(Some(System::Kafka)) {
            System::Kafka.prepare()?;
            add("Kafka", System::Kafka.describe(place));
        }
        let uses_rdkafka =
            request.has(LATENCY) && request.stacks.iter().any(|it| it.uses_rdkafka());
        let rdkafka = uses_rdkafka.then(|| Rdkafka::build(&place.dir)).transpose()?;
        if let Some(rdkafka) = &rdkafka {
            add("librdkafka", rdkafka.version.clone());
        }
        let aeron = request.uses(None).then(|| Aeron::build(&place.dir)).transpose()?;
        if aeron.is_some() {
            add("Aeron", aeron::VERSION.to_owned());
        }
        add("replicas in scenarios 80 and 81", place.nodes.to_string());
        add("CPUs", format!("broker on {}, load on {load_cpu}", place.broker_cpus));
        add("windows", format!("{rounds} of {} s", settings.seconds));
        let results = Results { conditions, is_quick: settings.quick, ..Results::default() };
        Ok(Session { request, rdkafka, aeron, is_reversed: false, results })
    }

    fn step(&mut self, name: &str, measure: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        eprintln!("{name}");
        self.wait_for_device();
        let result = measure(self);
        self.results.check(name, result);
        self.results.write(&self.request.out)
    }

    fn wait_for_device(&self) {
        if self.request.settings.waits_for_device {
            host::wait_for_idle_device(&self.request.place.dir, IDLE_DEVICE_TIMEOUT);
        }
    }

    fn probe_host(&mut self) -> Result<()> {
        let Request { place, settings, .. } = self.request;
        let count = if settings.quick { 100 } else { 1_000 };
        let round_trips_ns = loopback::polled_round_trips(place.first_broker_cpu()?, count)?;
        self.results.round_trips_us.push(round_trips_ns.value_at_quantile(0.5) as f64 / 1e3);
        let synced_writes_us = device::synced_writes(&place.dir, count)?;
        self.results.synced_writes_us.push(synced_writes_us.value_at_quantile(0.5) as f64);
        Ok(())
    }

    fn run_block(&mut self, block: Block) -> Result<()> {
        if self.request.probes_host {
            self.probe_host()?;
        }
        let mut place = self.request.place.clone();
        let (system, variant) = match block {
            Block::Aeron(durability) => return self.run_aeron(durability),
            Block::Echo(durability) => return self.run_echo(durability),
            Block::Millrace => (System::Millrace, String::new()),
            Block::Kafka(threads) => {
                place.kafka_threads = threads;
                (System::Kafka, format!(", {} threads", threads.name()))
            }
        };
        with_cluster(system, &place, |cluster| self.run_broker(system, cluster, &variant))
    }

    fn run_broker(&mut self, system: System, cluster: &Cluster, variant: &str) -> Result<()> {
        let request = self.request;
        let Request { place, settings, durabilities, .. } = request;
        let mut stage = Stage::new(cluster, system, Durability::Memory, settings, place)?;
        warm_up_new_nodes(&mut stage).context("warming up")?;
        // Kafka's warm-up leaves gigabytes of dirty pages, which would delay its first syncs.
        self.wait_for_device();
        let mut stacks: Vec<Stack> = request.stacks_on(Some(system)).collect();
        if self.is_reversed {
            stacks.reverse();
        }
        let stacks = || stacks.iter().copied();
        let pairs = || durabilities.iter().flat_map(|it| stacks().map(move |stack| (stack, *it)));
        let pids = cluster.pids();
        for (stack, durability) in pairs().filter(|_| request.has(LATENCY)) {
            stage.durability = durability;
            for load in latency::loads(settings, &pids, &place.dir) {
                self.run_point(&mut stage, stack, load, variant)?;
            }
        }
        let is_measured = |stack: Stack| request.has(THROUGHPUT) && stack.uses_millrace_client();
        for (stack, durability) in pairs().filter(|(stack, _)| is_measured(*stack)) {
            stage.durability = durability;
            let topic = fresh_topic(&mut stage)?;
            let per_second =
                throughput::measure(nodes::client_options(cluster, stack), &topic, settings)?;
            eprintln!("  {}, {durability:?}: {per_second:.0} records/s", stack.name());
            self.results.throughputs.push(Throughput { stack, durability, per_second });
        }
        Ok(())
    }

    fn run_point(
        &mut self,
        stage: &mut Stage<'_>,
        stack: Stack,
        load: Load<'_>,
        variant: &str,
    ) -> Result<()> {
        let point = Point { stack, durability: stage.durability, per_second: load.per_second };
        let options = nodes::client_options(stage.cluster, stack);
        if stack.uses_millrace_client() {
            let measured = latency::of_millrace_client(options, &fresh_topic(stage)?, load);
            self.record(point, String::new(), measured);
            return Ok(());
        }
        for wait in WAITS {
            let rdkafka = self.rdkafka.as_ref().context("librdkafka's load was not built")?;
            let measured = rdkafka.measure(&options.bootstrap, &fresh_topic(stage)?, wait, load);
            self.record(point, format!("{wait}{variant}"), measured);
        }
        Ok(())
    }

    fn run_aeron(&mut self, durability: Durability) -> Result<()> {
        let request = self.request;
        let Request { place, settings, load_cpu, .. } = request;
        let aeron = self.aeron.as_ref().context("Aeron's programs were not built")?;
        let archive = aeron.start(place, durability)?;
        let (pids, mut all) = (archive.pids(), Vec::new());
        // A subscriber that does not wait for the archive has nothing synced.
        let applies = |stack: &Stack| *stack == Stack::Aeron || durability == Durability::Memory;
        for stack in request.stacks_on(None).filter(applies) {
            for load in latency::loads(settings, &pids, &place.dir) {
                let point = Point { stack, durability, per_second: load.per_second };
                all.push((point, archive.measure(stack, *load_cpu, settings.warm_up, load)));
            }
        }
        drop(archive);
        for (point, measured) in all {
            self.record(point, String::new(), measured);
        }
        Ok(())
    }

    fn run_echo(&mut self, durability: Durability) -> Result<()> {
        let Request { place, settings, .. } = self.request;
        for load in latency::loads(settings, &[], &place.dir) {
            let point = Point { stack: Stack::Echo, durability, per_second: load.per_second };
            let measured = echo::measure(place.first_broker_cpu()?, durability, load);
            self.record(point, String::new(), measured);
        }
        Ok(())
    }

    fn record(&mut self, point: Point, variant: String, measured: Result<Measured>) {
        let Point { stack, durability, per_second } = point;
        let name = format!("{}, {durability:?}, {per_second}/s {variant}", stack.name());
        let name = name.trim_end();
        let Some(Measured { latencies_ns, is_noisy, paused }) = self.results.check(name, measured)
        else {
            return;
        };
        let [p50, p99] = [0.5, 0.99].map(|it| latencies_ns.value_at_quantile(it) as f64 / 1e3);
        eprintln!("  {name}: p50 {p50:.1} us, p99 {p99:.1} us");
        let buckets = latencies_ns.iter_recorded();
        let buckets = buckets.map(|it| (it.value_iterated_to(), it.count_at_value())).collect();
        self.results.trading_windows.push(LatencyWindow {
            point,
            variant,
            buckets,
            is_noisy,
            paused,
        });
    }

    fn run_cluster(&mut self, scenario: u8) -> Result<()> {
        let Request { place, settings, steady_seconds, .. } = self.request;
        let place = &Place { nodes: failover::NODES, ..place.clone() };
        with_cluster(System::Millrace, place, |cluster| {
            let mut stage =
                Stage::new(cluster, System::Millrace, Durability::Synced, settings, place)?;
            if scenario == ELECTIONS {
                self.results.steady = Some(failover::count_elections(&mut stage, *steady_seconds)?);
                return Ok(());
            }
            let topic = fresh_topic(&mut stage)?;
            for _ in 0..if settings.quick { 2 } else { 20 } {
                self.results.resumed_ms.push(failover::silence_leader(cluster, &topic)?);
            }
            Ok(())
        })
    }
}

/// A topic with one partition, once the writes of the previous point have settled.
fn fresh_topic(stage: &mut Stage<'_>) -> Result<String> {
    if stage.settings.waits_for_device {
        host::settle(Duration::from_secs_f64(stage.settings.seconds));
    }
    stage.topic("trading", 1)
}
