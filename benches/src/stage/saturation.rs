//! Producers that write as fast as a broker accepts, and the steady state in which they are
//! measured.

use anyhow::{Result, ensure};

use super::session::Stage;
use crate::host;
use crate::host::Usage;
use crate::load::{BatchTemplate, Engine, Payload, Recorder, Saturate, Window};
use crate::results::Sample;
use crate::systems::{Durability, System};

/// The shape of a saturating load.
#[derive(Clone, Copy)]
pub struct Ingest {
    pub partitions: i32,
    pub record_bytes: usize,
    pub batch_bytes: usize,
}

pub const BIG_BATCHES: Ingest = Ingest { partitions: 16, record_bytes: 1024, batch_bytes: 1 << 20 };
pub const SMALL_RECORDS: Ingest =
    Ingest { record_bytes: 100, batch_bytes: 64 << 10, ..BIG_BATCHES };
/// The default `batch.size` of Java's producer.
pub const DEFAULT_BATCHES: Ingest =
    Ingest { partitions: 100, batch_bytes: 16 << 10, ..BIG_BATCHES };
/// Too small to bypass Millrace's WAL.
pub const WAL_BATCHES: Ingest = Ingest { batch_bytes: 24 << 10, ..BIG_BATCHES };

/// Twice the largest WAL file.
pub const STEP_BYTES: u64 = 256 << 20;
/// Below this, the rate is that of a majority, which the cluster cannot sustain.
const REPLICA_PERCENT_MIN: f64 = 90.0;
const PRODUCERS: usize = 4;
/// Java's producer fills a request up to this size with batches of different partitions.
const REQUEST_BYTES: usize = 1 << 20;
const FILL_SECONDS_MAX: f64 = 300.0;

impl Ingest {
    /// One window on a new topic, in the steady state.
    pub fn measure(self, stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
        let topic = self.reach_steady_state(stage)?;
        let measured = self.saturate(stage, &topic, Engine::new()?)?;
        self.samples(stage, &topic, measured)
    }

    /// The first `--backlog-mb` of a new topic, without any lead-in.
    pub fn measure_first_bytes(self, stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
        let topic = stage.topic("ingest", self.partitions)?;
        let (mut engine, mut recorder) =
            self.filling(stage, &topic, stage.settings.backlog_bytes)?;
        let usage = stage.run(&mut engine, &mut recorder)?;
        self.samples(stage, &topic, (recorder, usage))
    }

    pub fn samples(
        self,
        stage: &mut Stage<'_>,
        topic: &str,
        (recorder, usage): (Recorder, Usage),
    ) -> Result<Vec<Sample>> {
        let mut sample = stage.saturated_sample(&recorder, usage);
        if stage.place.nodes > 1 {
            sample.set("smallest replica", self.smallest_replicas(stage, topic)?);
        }
        if sample.get("smallest replica") < REPLICA_PERCENT_MIN {
            sample.withhold_rates();
        }
        Ok(vec![sample])
    }

    /// Writes to a new topic until more bytes no longer take more room: the broker's cache is full,
    /// its WAL files are recycled, and the kernel writes dirty pages back as fast as they come.
    pub fn reach_steady_state(self, stage: &mut Stage<'_>) -> Result<String> {
        let (topic, cluster) = (stage.topic("ingest", self.partitions)?, stage.cluster);
        let room = || {
            let own = host::resident_bytes(&cluster.pids()) + cluster.stored_bytes(".millrace");
            own + host::dirty_bytes()
        };
        // A warm Kafka broker that syncs has nothing to fill.
        let is_full = (stage.system, stage.durability) == (System::Kafka, Durability::Synced);
        if is_full || stage.settings.quick || cluster.is_remote() {
            return Ok(topic);
        }
        // A WAL that still grows may add no file in one step.
        let (needed, mut calm_steps) =
            (if self.batch_bytes < SMALL_RECORDS.batch_bytes { 2 } else { 1 }, 0);
        while calm_steps < needed {
            let before = room();
            self.write(stage, &topic, STEP_BYTES)?;
            calm_steps = if room() < before + STEP_BYTES / 8 { calm_steps + 1 } else { 0 };
        }
        Ok(topic)
    }

    /// Before a paced load, which must not pay for the dirty pages of a faster one.
    pub fn age_nodes(self, stage: &mut Stage<'_>) -> Result<String> {
        self.reach_steady_state(stage).inspect(|_| rustix::fs::sync())
    }

    /// Total size of each partition's smallest replica, as a percentage of the largest. A majority
    /// acknowledges writes, so a lagging replica leaves its share of disk and CPU to the others.
    fn smallest_replicas(self, stage: &mut Stage<'_>, topic: &str) -> Result<f64> {
        let sizes = stage.admin.replica_sizes(topic, self.partitions)?;
        let replicas = usize::from(stage.place.nodes);
        let complete = sizes.values().filter(|sizes| sizes.len() >= replicas);
        let least: i64 = complete.filter_map(|sizes| sizes.iter().min()).sum();
        let most: i64 = sizes.values().filter_map(|sizes| sizes.iter().max()).sum();
        Ok(100.0 * least as f64 / most as f64)
    }

    /// Writes for one window, together with the agents that `engine` already has.
    pub fn saturate(
        self,
        stage: &mut Stage<'_>,
        topic: &str,
        mut engine: Engine,
    ) -> Result<(Recorder, Usage)> {
        self.add_producers(stage, topic, &mut engine)?;
        let mut recorder = stage.recorder()?;
        let usage = stage.run(&mut engine, &mut recorder)?;
        Ok((recorder, usage))
    }

    /// Creates a topic that holds `bytes`, written to the device.
    pub fn fill(self, stage: &mut Stage<'_>, purpose: &str, bytes: u64) -> Result<String> {
        let topic = stage.topic(purpose, self.partitions)?;
        self.write(stage, &topic, bytes)?;
        rustix::fs::sync();
        Ok(topic)
    }

    /// Adds `bytes` to an existing topic.
    pub fn write(self, stage: &mut Stage<'_>, topic: &str, bytes: u64) -> Result<()> {
        let (mut engine, mut recorder) = self.filling(stage, topic, bytes)?;
        engine.run(&mut recorder, stage.settings.nap, || (), || ())?;
        let errors = &recorder.errors;
        ensure!(
            recorder.is_full(),
            "{topic} did not accept {bytes} bytes; error codes: {errors:?}"
        );
        Ok(())
    }

    fn filling(self, stage: &mut Stage<'_>, topic: &str, bytes: u64) -> Result<(Engine, Recorder)> {
        let mut engine = Engine::new()?;
        self.add_producers(stage, topic, &mut engine)?;
        let mut recorder = Recorder::new(Window::after(0.0, FILL_SECONDS_MAX));
        recorder.bytes_max = bytes;
        Ok((engine, recorder))
    }

    pub fn add_producers(self, stage: &mut Stage<'_>, topic: &str, to: &mut Engine) -> Result<()> {
        let mut payload = Payload::new(4);
        for producer in 0..PRODUCERS {
            let template = BatchTemplate::fill(&mut payload, self.record_bytes, self.batch_bytes)?;
            for (leader, mut partitions) in stage.leaders(topic)? {
                let first = producer * partitions.len() / PRODUCERS;
                partitions.rotate_left(first);
                let batches_per_request = (REQUEST_BYTES / self.batch_bytes).min(partitions.len());
                let plan = Saturate { batches_per_request, ..Saturate::new(topic, partitions) };
                stage.add_saturating(to, leader, plan, &template)?;
            }
        }
        Ok(())
    }
}
