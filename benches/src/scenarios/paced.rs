//! A fixed-rate producer with concurrent consumers; scenarios 2, 12 and 13 run it with different
//! parameters.

use anyhow::Result;

use super::Stage;
use crate::load::{Engine, OpenLoop, Recorder};
use crate::sample::Sample;

/// In-flight requests per producer, as in Kafka's producer.
const IN_FLIGHT_MAX: usize = 5;
/// Time allowed for connection setup before the first record is due.
const BEFORE_NS: u64 = 100_000_000;

/// 2 000 records of 1 KiB a second over all partitions of a topic: scenarios 10 and 20.
pub fn steady(topic: &str, end_ns: u64) -> OpenLoop {
    OpenLoop {
        topic: topic.to_owned(),
        partitions: vec![],
        record_bytes: 1024,
        per_second: 2_000.0,
        in_flight_max: IN_FLIGHT_MAX,
        batch_bytes: 16 << 10,
        burst: 1,
        begin_ns: crate::clock::now_ns() + BEFORE_NS,
        end_ns,
    }
}

/// The parameters of the producer and its consumers.
pub struct Paced {
    pub record_bytes: usize,
    pub per_second: f64,
    pub batch_bytes: usize,
    /// Records that become due together.
    pub burst: usize,
    pub readers: usize,
    /// Whether consumers decode every record, or only the first of each batch.
    pub every_record: bool,
}

impl Paced {
    /// Writes to `topic` and reads it from its beginning for a window; `scenario` and `variant`
    /// name the sample.
    pub fn run(
        &self,
        stage: &mut Stage<'_>,
        topic: &str,
        scenario: u8,
        variant: &str,
    ) -> Result<Sample> {
        let window = stage.window(stage.settings.seconds);
        let plan = OpenLoop {
            topic: topic.to_owned(),
            partitions: vec![],
            record_bytes: self.record_bytes,
            per_second: self.per_second,
            in_flight_max: IN_FLIGHT_MAX,
            batch_bytes: self.batch_bytes,
            burst: self.burst,
            begin_ns: crate::clock::now_ns() + BEFORE_NS,
            end_ns: window.end_ns,
        };
        let mut engine = Engine::new()?;
        stage.add_open_loop(&mut engine, &plan)?;
        for _ in 0..self.readers {
            stage.add_consumer(&mut engine, topic, self.every_record, window.end_ns)?;
        }
        let mut recorder = Recorder::new(window);
        let usage = stage.run(&mut engine, &mut recorder)?;
        let mut sample = stage.sample(scenario, variant);
        sample.take_load(&recorder, usage);
        Ok(sample)
    }
}
