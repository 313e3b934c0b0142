//! A producer at a fixed rate, with consumers of all its records.

use anyhow::Result;

use super::session::Stage;
use crate::clock::now_ns;
use crate::load::{Engine, OpenLoop};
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

    /// The first record is due once the connections have had time to open.
    pub fn plan(self, topic: &str) -> OpenLoop {
        let Paced { record_bytes, per_second, batch_bytes, burst, .. } = self;
        let (topic, begin_ns) = (topic.to_owned(), now_ns() + 100_000_000);
        OpenLoop {
            topic,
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
        let engine = self.engine(stage, topic)?;
        let mut sample = stage.measure_paced(engine, point)?;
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
