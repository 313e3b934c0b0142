//! An open-loop producer and its consumer on `millrace-client`, polled by one thread.
//!
//! Records are numbered and dealt to the partitions in turn. The consumer fails unless it gets each
//! of them once and in order, so no latency is reported for a run that lost or doubled one.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use host_probe::Pauses;
use millrace_client::{Client, Delivery, Error, Options, Outcome, ProducerRecord, Start, Topic};

use super::transport::check_transport;
use crate::clock::now_ns;
use crate::load::Payload;

pub const RECORD_BYTES: usize = 256;
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// When each record is due.
#[derive(Clone, Copy)]
pub struct Pace {
    pub begin_ns: u64,
    pub per_second: u32,
}

impl Pace {
    pub fn due_ns(self, number: u64) -> u64 {
        self.begin_ns + (u128::from(number) * 1_000_000_000 / u128::from(self.per_second)) as u64
    }
}

/// What has happened to the record that was due at this time.
pub enum Progress {
    Acknowledged { due_ns: u64 },
    Consumed { due_ns: u64 },
}

pub struct Feed {
    client: Client,
    topic: Topic,
    pace: Pace,
    value: Vec<u8>,
    sent: u64,
    acknowledged: u64,
    consumed: u64,
    pauses: Pauses,
    /// The number of the next record in each partition.
    expected: Vec<u64>,
}

impl Feed {
    /// The first record is due on return.
    pub fn open(options: Options, topic: &str, per_second: u32) -> Result<Feed> {
        let offers_memory = options.shared_memory;
        let mut client = Client::new(options)?;
        let topic = client.open_topic(topic, TIMEOUT)?;
        check_transport(offers_memory)?;
        client.producer().warm_up(topic)?;
        let partitions = client.cluster().partition_count(topic)?;
        let deadline_ns = now_ns() + TIMEOUT.as_nanos() as u64;
        for partition in (0..partitions).map(|index| topic.partition(index)) {
            client.consumer().assign(partition, Start::Latest)?;
            while client.consumer().position(partition).is_none() {
                ensure!(now_ns() < deadline_ns, "the consumer has not found the end of the log");
                client.wait(Duration::from_millis(10))?;
                client.consumer().next_record()?;
            }
        }
        Ok(Feed {
            client,
            topic,
            value: Payload::new(1).bytes(RECORD_BYTES),
            sent: 0,
            acknowledged: 0,
            consumed: 0,
            pauses: Pauses::default(),
            expected: (0..partitions as u64).collect(),
            pace: Pace { begin_ns: now_ns(), per_second },
        })
    }

    pub fn begin_ns(&self) -> u64 {
        self.pace.begin_ns
    }

    /// The sum of the long gaps between polls during [`Self::run_until`].
    pub fn paused_ns(&self) -> u64 {
        self.pauses.total.as_nanos() as u64
    }

    /// The leader of the first partition, as far as the client knows.
    pub fn leader(&self) -> Option<i32> {
        self.client.cluster().leader(self.topic.partition(0))
    }

    /// Sends the records that are due before `limit_ns`, and polls once.
    pub fn step(&mut self, limit_ns: u64, observe: &mut impl FnMut(Progress)) -> Result<()> {
        let partitions = self.expected.len() as u64;
        while self.pace.due_ns(self.sent) < limit_ns {
            self.value[..8].copy_from_slice(&self.sent.to_le_bytes());
            let record = ProducerRecord::to(self.topic).partition((self.sent % partitions) as i32);
            match self.client.producer().send(record.value(&self.value).token(self.sent)) {
                Ok(_) => self.sent += 1,
                // The record stays due at its own time.
                Err(Error::BufferFull) => break,
                Err(error) => return Err(error.into()),
            }
        }
        self.client.poll()?;
        let (mut producer, mut consumer) = self.client.split();
        while let Some(record) = consumer.next_record()? {
            let number = record.value.and_then(<[u8]>::first_chunk).context("a foreign record")?;
            let number = u64::from_le_bytes(*number);
            let expected = &mut self.expected[record.partition.partition as usize];
            ensure!(number == *expected, "record {number} arrived in place of {expected}");
            *expected += partitions;
            self.consumed += 1;
            observe(Progress::Consumed { due_ns: self.pace.due_ns(number) });
        }
        while let Some(delivery) = producer.next_delivery() {
            self.acknowledged += 1;
            observe(Progress::Acknowledged { due_ns: self.pace.due_ns(written(delivery)?) });
        }
        while self.client.next_event().is_some() {}
        Ok(())
    }

    /// Sends all records that are due before `end_ns`, and waits until they have been consumed.
    pub fn run_until(&mut self, end_ns: u64, observe: &mut impl FnMut(Progress)) -> Result<()> {
        let mut previous_ns = now_ns();
        loop {
            let (now_ns, open) = (now_ns(), self.sent - self.consumed.min(self.acknowledged));
            let step_ns = now_ns - std::mem::replace(&mut previous_ns, now_ns);
            self.pauses.record(Duration::from_nanos(step_ns));
            if open == 0 && self.pace.due_ns(self.sent) >= end_ns {
                return Ok(());
            }
            let is_late = now_ns > end_ns + TIMEOUT.as_nanos() as u64;
            ensure!(!is_late, "{open} records are still under way {TIMEOUT:?} after the end");
            self.step(now_ns.min(end_ns), observe)?;
        }
    }
}

/// The token of a record that is in the log.
#[inline]
pub fn written(delivery: Delivery) -> Result<u64> {
    match delivery.outcome {
        Outcome::Written { .. } => Ok(delivery.token),
        Outcome::NotWritten(error) | Outcome::Unknown(error) => bail!("a record failed: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_times_do_not_drift_at_a_rate_that_does_not_divide_a_second() {
        let pace = Pace { begin_ns: 7, per_second: 300_000 };
        assert_eq!([0, 1].map(|number| pace.due_ns(number)), [7, 3_340]);
        assert_eq!(pace.due_ns(300_000 * 86_400), 7 + 86_400 * 1_000_000_000);
    }
}
