//! Reads some partitions once or repeatedly, with one fetch in flight.
//!
//! It checks the offsets in the batch headers and lets the kernel discard the records, so that the
//! load is not the limit.

use anyhow::{Result, ensure};
use bytes::Bytes;
use protocol::fetch::FetchResult;

use super::{Agent, Recorder};
use crate::wire::{Connection, FetchPosition, encode_fetch, parse_fetch};

/// Kafka's default `max.partition.fetch.bytes`.
const PARTITION_BYTES_MAX: i32 = 1 << 20;

pub struct BacklogReader {
    connection: Connection,
    topic: String,
    positions: Vec<FetchPosition>,
    /// The partitions that have not been read to their end yet.
    unread: Vec<i32>,
    repeats: bool,
    waiting: bool,
}

impl BacklogReader {
    /// Reads until the window has closed and every partition has been read once. Unless it
    /// `repeats`, it reads no batch twice.
    pub fn new(mut connection: Connection, topic: &str, partitions: &[i32], repeats: bool) -> Self {
        connection.discard_records();
        let start = |partition: &i32| FetchPosition { partition: *partition, offset: 0 };
        BacklogReader {
            connection,
            topic: topic.to_owned(),
            positions: partitions.iter().map(start).collect(),
            unread: partitions.to_vec(),
            repeats,
            waiting: false,
        }
    }

    fn advance(&mut self, now: u64, part: &FetchResult, recorder: &mut Recorder) -> Result<()> {
        let (topic, index) = (&self.topic, part.index);
        ensure!(part.error_code == 0, "fetching {topic}-{index}: error {}", part.error_code);
        let Some(position) = self.positions.iter_mut().find(|it| it.partition == index) else {
            return Ok(());
        };
        // The last batch may be cut off at the size limit.
        for header in record::batches(&part.records).map_while(Result::ok).map(|it| it.header) {
            ensure!(
                header.base_offset == position.offset,
                "{topic}-{index} returned offset {} instead of {}",
                header.base_offset,
                position.offset
            );
            recorder.consumed(now, header.records_count as u64, header.size as u64);
            position.offset = header.next_offset();
        }
        if position.offset >= part.high_watermark {
            position.offset = 0;
            self.unread.retain(|partition| *partition != index);
            self.positions.retain(|it| self.repeats || it.partition != index);
        }
        Ok(())
    }
}

impl Agent for BacklogReader {
    fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    fn tick(&mut self, now: u64, recorder: &mut Recorder) -> Result<()> {
        let is_last_pass = !self.repeats || now >= recorder.window.end_ns;
        if self.waiting || is_last_pass && self.unread.is_empty() {
            return Ok(());
        }
        self.waiting = true;
        let correlation = self.connection.correlation();
        let frame = encode_fetch(correlation, &self.topic, &self.positions, PARTITION_BYTES_MAX)?;
        self.connection.send(frame)
    }

    fn on_response(&mut self, now: u64, frame: &Bytes, recorder: &mut Recorder) -> Result<()> {
        self.waiting = false;
        let mut parts = Vec::with_capacity(self.positions.len());
        let error = parse_fetch(frame, |part| parts.push(part))?;
        ensure!(error == 0, "fetching {}: error {error}", self.topic);
        parts.iter().try_for_each(|part| self.advance(now, part, recorder))
    }

    fn is_done(&self) -> bool {
        !self.waiting && self.unread.is_empty()
    }
}
