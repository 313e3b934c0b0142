//! Running nodes and the setup that scenarios need: topics, connections, timed runs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use tls::rustls::ClientConfig;

use super::busy::Neighbour;
use super::run_topics;
use crate::clock::now_ns;
use crate::host::{Snapshot, Usage, settle};
use crate::load::{
    Consumer, Engine, OpenLoop, OpenLoopProducer, ProducerIdentity, Recorder, Wait, Window,
};
use crate::sample::Sample;
use crate::systems::{Cluster, Departure, Durability, Place, System, tls_address};
use crate::wire::{Admin, Connection};

const PROBE_LIMIT: Duration = Duration::from_secs(60);

/// Durations, rates and sizes of the scenarios.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Length of one measured window.
    pub seconds: f64,
    /// Load before the window opens, in every point.
    pub lead_in: f64,
    /// Load on a fresh JVM before its first point.
    pub warm_up: f64,
    /// How long the load generator sleeps per iteration.
    pub nap: Duration,
    pub wait: Wait,
    /// Rates of scenario 1; empty for all.
    pub rates: Vec<u32>,
    /// The neighbours of scenario 25; empty for all.
    pub neighbours: Vec<Neighbour>,
    /// Its small records do not get `millrace.class=latency` in a cluster.
    pub keeps_standard_class: bool,
    /// Records per second of scenarios 9 and 24, instead of their defaults.
    pub total_rate: Option<u32>,
    /// Partition counts for scenarios 10, 14, 18 and 32, topic counts for 30 and 31; empty for all.
    pub partitions: Vec<i32>,
    /// How leaders fail in scenario 14.
    pub departures: Vec<Departure>,
    /// The size of the backlog in scenario 23.
    pub backlog_bytes: u64,
    /// An ingest point ends early after this many bytes, to bound the disk space.
    pub ingest_bytes_max: u64,
    /// Whether blocks wait for an idle device, and points for their dirty pages.
    pub waits_for_device: bool,
    /// Fewer and smaller points.
    pub quick: bool,
}

impl Settings {
    /// For a load that runs [`beside`](crate::load::beside) another one. Neither polls, because two
    /// busy CPUs make some hypervisors suspend the machine.
    pub fn for_side_load(&self) -> Settings {
        Settings { nap: self.nap.max(Duration::from_micros(50)), ..self.for_measured_load() }
    }

    /// For the measured one of two loads. It must sleep, or the other one would never run.
    pub fn for_measured_load(&self) -> Settings {
        Settings { wait: Wait::Sleep, ..self.clone() }
    }

    /// Seconds of load before a system's first point.
    pub fn warm_up_of(&self, system: System) -> f64 {
        /// Enough for native code.
        const NATIVE_WARM_UP: f64 = 5.0;
        match system {
            System::Kafka => self.warm_up,
            System::Millrace => self.warm_up.min(NATIVE_WARM_UP),
        }
    }
}

pub struct Stage<'a> {
    pub cluster: &'a Cluster,
    pub system: System,
    pub durability: Durability,
    pub settings: &'a Settings,
    pub place: &'a Place,
    pub admin: Admin,
    /// If set, [`Stage::connect`] uses the nodes' TLS listeners.
    pub tls: Option<Arc<ClientConfig>>,
}

impl<'a> Stage<'a> {
    pub fn new(
        cluster: &'a Cluster,
        system: System,
        durability: Durability,
        settings: &'a Settings,
        place: &'a Place,
    ) -> Result<Stage<'a>> {
        let admin = Admin::connect(cluster.address())?;
        Ok(Stage { cluster, system, durability, settings, place, admin, tls: None })
    }

    /// Another stage on the same nodes.
    pub fn with<'b>(&'b self, settings: &'b Settings) -> Result<Stage<'b>> {
        Stage::new(self.cluster, self.system, self.durability, settings, self.place)
    }

    /// A connection for load to the node with this plaintext address.
    pub fn connect(&self, node: SocketAddr) -> Result<Connection> {
        match &self.tls {
            None => Connection::open(node),
            Some(config) => Connection::open_tls(tls_address(node), Arc::clone(config)),
        }
    }

    pub fn sample(&self, scenario: u8, point: &str) -> Sample {
        Sample::new(scenario, point, self.system, self.durability)
    }

    /// Creates a topic with this stage's durability and waits until it accepts and serves records.
    pub fn topic(&mut self, purpose: &str, partitions: i32) -> Result<String> {
        self.topic_with(purpose, partitions, None)
    }

    /// Like [`Stage::topic`], with one more config.
    pub fn topic_with(
        &mut self,
        purpose: &str,
        partitions: i32,
        config: Option<(&'static str, &'static str)>,
    ) -> Result<String> {
        let (name, probes) = self.create_and_probe(purpose, partitions, config)?;
        // With replicas, a `memory` record is acknowledged before it is visible, and could reach a
        // consumer that starts at the end.
        for (partition, offset) in probes {
            self.admin.wait_until_visible(&name, partition, offset, PROBE_LIMIT)?;
        }
        Ok(name)
    }

    /// Creates a topic and waits until it accepts records. Returns its name, and the offsets of the
    /// probe records by partition.
    pub fn create_and_probe(
        &mut self,
        purpose: &str,
        partitions: i32,
        config: Option<(&'static str, &'static str)>,
    ) -> Result<(String, BTreeMap<i32, i64>)> {
        let mut configs = self.system.topic_configs(self.durability);
        configs.extend(config);
        let name = run_topics::create(purpose, |name| {
            self.admin.create_topic(name, partitions, self.place.nodes, &configs)
        })?;
        self.admin.wait_for_leaders(&name, partitions)?;
        // The load sticks to the leaders it finds. A leadership that moved during an earlier load
        // would otherwise return to the preferred replica in the middle of the window.
        self.admin.wait_for_preferred(&name, Duration::from_secs(20))?;
        const PROBED_MAX: i32 = 64;
        let mut probes = BTreeMap::new();
        for partition in (0..partitions).take(PROBED_MAX as usize).chain([partitions - 1]) {
            let offset = self.admin.produce_until_acknowledged(&name, partition, PROBE_LIMIT)?;
            probes.insert(partition, offset);
        }
        Ok((name, probes))
    }

    /// Partitions of a topic by the address of the node that leads them.
    pub fn leaders(&mut self, topic: &str) -> Result<BTreeMap<SocketAddr, Vec<i32>>> {
        self.admin.leaders(topic)
    }

    /// A producer at a fixed rate over all partitions of its topic, with a connection to each node
    /// that leads some of them.
    pub fn add_open_loop(&mut self, engine: &mut Engine, plan: &OpenLoop) -> Result<()> {
        let identity = self.identity()?;
        let by_leader = self.leaders(&plan.topic)?;
        let partitions: usize = by_leader.values().map(Vec::len).sum();
        for (leader, partitions_led) in by_leader {
            let share = partitions_led.len() as f64 / partitions as f64;
            let per_second = plan.per_second * share;
            let part = OpenLoop { partitions: partitions_led, per_second, ..plan.clone() };
            let producer = OpenLoopProducer::new(part, self.connect(leader)?, Some(identity));
            engine.add(Box::new(producer))?;
        }
        Ok(())
    }

    /// A consumer of all partitions of a topic, with a connection to each node that leads some.
    pub fn add_consumer(
        &mut self,
        engine: &mut Engine,
        topic: &str,
        every_record: bool,
        end_ns: u64,
    ) -> Result<()> {
        for (leader, partitions) in self.leaders(topic)? {
            let connection = self.connect(leader)?;
            let consumer = Consumer::new(connection, topic, partitions, every_record, end_ns);
            engine.add(Box::new(consumer))?;
        }
        Ok(())
    }

    pub fn identity(&mut self) -> Result<ProducerIdentity> {
        let (id, epoch) = self.admin.init_producer_id()?;
        Ok(ProducerIdentity { id, epoch })
    }

    /// The window of the next run: it opens after the lead-in.
    pub fn window(&self, seconds: f64) -> Window {
        let start_ns = now_ns() + 200_000_000 + (self.settings.lead_in * 1e9) as u64;
        Window { start_ns, end_ns: start_ns + (seconds * 1e9) as u64 }
    }

    /// Runs the engine over the window and returns the nodes' resource usage in it.
    pub fn run(&self, engine: &mut Engine, recorder: &mut Recorder) -> Result<Usage> {
        engine.wait = self.settings.wait;
        if self.cluster.is_remote() {
            engine.run(recorder, self.settings.nap, || (), || ())?;
            return Ok(Usage::default());
        }
        let (pids, data) = (self.cluster.pids(), &self.place.dir);
        let mut start = Snapshot::default();
        let mut end = Snapshot::default();
        engine.run(
            recorder,
            self.settings.nap,
            || start = Snapshot::take(&pids, data),
            || end = Snapshot::take(&pids, data),
        )?;
        if self.settings.waits_for_device {
            settle(Duration::from_secs_f64(self.settings.seconds));
        }
        Ok(start.until(&end))
    }
}
