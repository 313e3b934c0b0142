//! Running nodes and the setup that scenarios need: topics, connections, timed runs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use tls::rustls::ClientConfig;

use super::meter::Meter;
use super::run_topics;
use super::settings::Settings;
use crate::clock::now_ns;
use crate::host::{Snapshot, Usage};
use crate::load::{
    BatchTemplate, Consumer, Engine, OpenLoop, OpenLoopProducer, ProducerIdentity, Recorder,
    Saturate, SaturatingProducer, Window,
};
use crate::results::Sample;
use crate::systems::{Cluster, Durability, Place, System, tls_address};
use crate::wire::{Admin, Connection};

/// The free space of remote nodes is unknown.
const REMOTE_BYTES_MAX: u64 = 20_000_000_000;
const PROBE_LIMIT: Duration = Duration::from_secs(60);

pub struct Stage<'a> {
    pub cluster: &'a Cluster,
    pub system: System,
    pub durability: Durability,
    pub settings: &'a Settings,
    pub place: &'a Place,
    pub admin: Admin,
    /// Whether another load takes whatever CPU time the measured one leaves.
    pub has_greedy_neighbour: bool,
    /// If set, [`Stage::connect`] uses the nodes' TLS listeners.
    pub tls: Option<Arc<ClientConfig>>,
}

impl<'a> Stage<'a> {
    pub fn new(
        cluster: &'a Cluster,
        durability: Durability,
        settings: &'a Settings,
    ) -> Result<Stage<'a>> {
        let (place, system) = (&cluster.place, cluster.place.system);
        let admin = Admin::connect(cluster.address())?;
        Ok(Stage {
            cluster,
            system,
            durability,
            settings,
            place,
            admin,
            has_greedy_neighbour: false,
            tls: None,
        })
    }

    /// Another stage on the same nodes.
    pub fn with<'b>(&'b self, settings: &'b Settings) -> Result<Stage<'b>> {
        Stage::new(self.cluster, self.durability, settings)
    }

    /// A connection for load to the node with this plaintext address.
    pub fn connect(&self, node: SocketAddr) -> Result<Connection> {
        match &self.tls {
            None => Connection::open(node),
            Some(config) => Connection::open_tls(tls_address(node), Arc::clone(config)),
        }
    }

    pub fn sample(&self, point: &str) -> Sample {
        let sample = Sample::new(point, self.system, self.durability);
        Sample { window_seconds: self.settings.seconds, ..sample }
    }

    /// The sample of a load that takes all that the broker gives, so that its latency is only the
    /// length of its own queue. Several JVMs on one CPU show only their costs.
    pub fn saturated_sample(&self, recorder: &Recorder, usage: Usage) -> Sample {
        let mut sample = self.sample("maximum");
        sample.take_load(recorder, usage);
        self.mark_saturated(&mut sample);
        sample
    }

    pub fn mark_saturated(&self, sample: &mut Sample) {
        sample.withhold_latencies();
        if self.system == System::Kafka && self.place.is_crowded() {
            sample.withhold_rates();
        }
    }

    /// One window of a load at a fixed rate.
    pub fn measure_paced(&self, mut engine: Engine, point: &str) -> Result<Sample> {
        self.record_paced(&mut engine, &mut self.recorder()?, point)
    }

    /// Like [`Stage::measure_paced`], in the recorder's window. The load can go on in a later one.
    pub fn record_paced(
        &self,
        engine: &mut Engine,
        recorder: &mut Recorder,
        point: &str,
    ) -> Result<Sample> {
        let usage = self.run(engine, recorder)?;

        let mut sample = self.sample(point);
        sample.take_load(recorder, usage);
        self.check_overload(&mut sample)?;
        if recorder.produce.len() < recorder.intended_records {
            sample.withhold_latencies();
        }
        Ok(sample)
    }

    /// A node on its own CPUs may be kept busy on purpose, but nodes that share one wait for each
    /// other.
    pub fn check_overload(&self, sample: &mut Sample) -> Result<()> {
        let is_exempt =
            (self.has_greedy_neighbour || self.cluster.polls()) && !self.place.is_crowded();
        sample.check_overload((!is_exempt).then_some(self.place.cpus()?.len()));
        Ok(())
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
        let probes = self.probe(&name, partitions)?;
        Ok((name, probes))
    }

    /// Waits until the preferred leaders accept records, and returns the offsets of its own
    /// records.
    pub fn probe(&mut self, name: &str, partitions: i32) -> Result<BTreeMap<i32, i64>> {
        self.admin.wait_for_leaders(name, partitions)?;
        // The load sticks to the leaders it finds. A leadership that moved during an earlier load
        // would otherwise return to the preferred replica in the middle of the window.
        self.admin.wait_for_preferred(name, Duration::from_secs(20))?;
        const PROBED_MAX: i32 = 100;
        let mut probes = BTreeMap::new();
        for partition in (0..partitions).take(PROBED_MAX as usize).chain([partitions - 1]) {
            let offset = self.admin.produce_until_acknowledged(name, partition, PROBE_LIMIT)?;
            probes.insert(partition, offset);
        }
        Ok(probes)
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
    ) -> Result<()> {
        for (leader, partitions) in self.leaders(topic)? {
            let connection = self.connect(leader)?;
            let consumer = Consumer::new(connection, topic, partitions, every_record);
            engine.add(Box::new(consumer))?;
        }
        Ok(())
    }

    pub fn add_saturating(
        &mut self,
        engine: &mut Engine,
        leader: SocketAddr,
        plan: Saturate,
        template: &BatchTemplate,
    ) -> Result<()> {
        let (connection, identity) = (self.connect(leader)?, self.identity()?);
        engine.add(Box::new(SaturatingProducer::new(plan, connection, identity, template.clone())))
    }

    /// The leader of a topic with one partition.
    pub fn leader(&mut self, topic: &str) -> Result<SocketAddr> {
        self.leaders(topic)?.into_keys().next().context("the topic has no leader")
    }

    pub fn identity(&mut self) -> Result<ProducerIdentity> {
        let (id, epoch) = self.admin.init_producer_id()?;
        Ok(ProducerIdentity { id, epoch })
    }

    /// The window of the next run: it opens after the lead-in.
    pub fn window(&self, seconds: f64) -> Window {
        Window::after(0.2 + self.settings.lead_in, seconds)
    }

    /// For the next window, which closes early rather than take half of the free disk space.
    pub fn recorder(&self) -> Result<Recorder> {
        let mut recorder = Recorder::new(self.window(self.settings.seconds));
        recorder.bytes_max = REMOTE_BYTES_MAX;
        if !self.cluster.is_remote() {
            recorder.bytes_max = self.place.free_bytes()? / 2 / u64::from(self.place.nodes);
        }
        Ok(recorder)
    }

    /// Runs the engine over the window and returns the nodes' resource usage in it.
    pub fn run(&self, engine: &mut Engine, recorder: &mut Recorder) -> Result<Usage> {
        engine.wait = self.settings.wait;
        if self.cluster.is_remote() {
            engine.run(recorder, self.settings.nap, || (), || ())?;
            return Ok(Usage::default());
        }
        let (meter, mut start, mut end) =
            (Meter::new(self), Snapshot::default(), Snapshot::default());
        // A window without a lead-in must not include the time that the meter took to open.
        recorder.window.start_ns =
            recorder.window.start_ns.max(now_ns()).min(recorder.window.end_ns);
        engine.run(recorder, self.settings.nap, || start = meter.read(), || end = meter.read())?;
        Ok(start.until(&end))
    }
}
