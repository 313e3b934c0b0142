//! A producer at a fixed rate, with consumers of all its records.

use anyhow::Result;

use super::session::Stage;
use crate::clock::now_ns;
use crate::load::{Engine, OpenLoop, Recorder};
use crate::results::Sample;

#[derive(Clone, Copy)]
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

/// 2,000 single records of 1 KiB a second, without a consumer.
pub const STEADY: Paced = Paced { record_bytes: 1024, readers: 0, ..Paced::small(2_000) };

impl Paced {
    /// The time that the connections get to open before the first record is due.
    pub const START_DELAY_SECONDS: f64 = 0.1;

    /// Single records of 256 B, to one consumer.
    pub const fn small(per_second: u32) -> Paced {
        let (per_second, batch_bytes) = (per_second as f64, 16 << 10);
        Paced {
            record_bytes: 256,
            per_second,
            batch_bytes,
            burst: 1,
            readers: 1,
            every_record: true,
        }
    }

    /// Records of 1 KiB in batches of 60, without a consumer.
    pub const fn bulk(bytes_per_second: f64) -> Paced {
        let per_second = bytes_per_second / 1024.0;
        Paced { per_second, batch_bytes: 64 << 10, burst: 60, every_record: false, ..STEADY }
    }

    pub fn plan(self, topic: &str) -> OpenLoop {
        let Paced { record_bytes, per_second, batch_bytes, burst, .. } = self;
        let begin_ns = now_ns() + (Paced::START_DELAY_SECONDS * 1e9) as u64;

        OpenLoop {
            topic: topic.to_owned(),
            partitions: vec![],
            record_bytes,
            per_second,
            batch_bytes,
            burst,
            begin_ns,
        }
    }

    pub fn engine(self, stage: &mut Stage<'_>, topic: &str) -> Result<Engine> {
        let mut engine = Engine::new()?;
        stage.add_open_loop(&mut engine, &self.plan(topic))?;
        for _ in 0..self.readers {
            stage.add_consumer(&mut engine, topic, self.every_record)?;
        }
        Ok(engine)
    }

    /// Writes to `topic` and reads it from its beginning for a window.
    pub fn run(self, stage: &mut Stage<'_>, topic: &str, point: &str) -> Result<Sample> {
        let mut engine = self.engine(stage, topic)?;
        self.record(stage, &mut engine, &mut stage.recorder()?, point)
    }

    /// Runs an engine of this load until the recorder's window ends.
    pub fn record(
        self,
        stage: &Stage<'_>,
        engine: &mut Engine,
        recorder: &mut Recorder,
        point: &str,
    ) -> Result<Sample> {
        let mut sample = stage.record_paced(engine, recorder, point)?;

        // Records that a consumer has not reached are in no histogram.
        if sample.get("MB/s out") < 0.95 * sample.get("MB/s in") * self.readers as f64 {
            sample.withhold_latencies();
        }
        Ok(sample)
    }

    /// Like [`Paced::run`], on a new topic. The rate names the point.
    pub fn measure(self, stage: &mut Stage<'_>, partitions: i32) -> Result<Sample> {
        let topic = stage.topic("paced", partitions)?;
        self.run(stage, &topic, &format!("{}/s", self.per_second))
    }
}
