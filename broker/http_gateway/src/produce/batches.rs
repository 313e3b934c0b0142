//! Collects the records of a request in batches, and rejects those that the broker would.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use client::BorrowedRecord;
use config::{CompressionType, TimestampType};
use metadata::Topic;
use record::BatchBuilder;
use runtime::time::wall_clock_ms;

use super::sealed::SealedBatch;
use super::skipped::Skipped;
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::topic_partition::check_partition;

/// A shard validates a batch in one piece, and other clients' requests wait meanwhile.
const BATCH_BYTES: usize = 256 << 10;
/// Bounds what a body of tiny records can grow to, and the response that lists them.
const RECORDS_MAX: usize = 250_000;
/// The header of a batch, and the fields of its only record.
const OVERHEAD_BYTES_MAX: usize = 128;
/// Memory is reserved in steps of this size.
const RESERVATION_BYTES: usize = 32 << 10;

/// What a topic demands of its records.
#[derive(Clone)]
pub(super) struct Destination {
    name: String,
    /// `None` if it does not exist yet.
    topic: Option<Arc<Topic>>,
    batch_bytes_max: usize,
    needs_keys: bool,
    /// `None` if the topic replaces timestamps.
    times: Option<TimeLimits>,
}

/// The timestamps that a topic accepts.
#[derive(Clone)]
struct TimeLimits {
    /// When the request began.
    start_ms: i64,
    before_max_ms: i64,
    after_max_ms: i64,
}

impl TimeLimits {
    /// The config that a timestamp exceeds. The clock is read only for one that seems too late.
    fn exceeded_by(&self, time_ms: i64) -> Option<&'static str> {
        let is_late = |now_ms: i64| time_ms - now_ms > self.after_max_ms;
        if self.start_ms - time_ms > self.before_max_ms {
            return Some("message.timestamp.before.max.ms");
        }
        (is_late(self.start_ms) && is_late(wall_clock_ms()))
            .then_some("message.timestamp.after.max.ms")
    }
}

impl Destination {
    pub fn of(topic: &Arc<Topic>) -> Destination {
        Destination {
            name: topic.name.to_string(),
            topic: Some(topic.clone()),
            batch_bytes_max: topic.config.max_message_bytes,
            needs_keys: topic.config.cleanup_policy.compact,
            times: (topic.config.timestamp_type == TimestampType::CreateTime).then(|| TimeLimits {
                start_ms: wall_clock_ms(),
                before_max_ms: topic.config.timestamp_before_max_ms,
                after_max_ms: topic.config.timestamp_after_max_ms,
            }),
        }
    }

    /// Accepts any record, for a body that is only checked.
    pub fn absent(name: &str) -> Destination {
        let name = name.to_owned();
        Destination {
            name,
            topic: None,
            batch_bytes_max: usize::MAX,
            needs_keys: false,
            times: None,
        }
    }
}

/// A record's partition, and its position among the request's records of that partition.
#[derive(Clone, Copy)]
pub(super) struct Placement {
    pub partition: i32,
    pub position: u32,
}

/// The batches of one partition, in order.
#[derive(Default)]
pub(super) struct Queue {
    pub batches: VecDeque<SealedBatch>,
    /// The last batch, while it takes records.
    open: Option<BatchBuilder>,
    records: u32,
}

impl Queue {
    /// Ends the open batch, and returns the bytes that its compression has saved.
    fn seal(&mut self, compresses: bool) -> usize {
        let Some(builder) = self.open.take() else { return 0 };
        let (plain_bytes, batch) = (builder.size(), SealedBatch::of(builder, compresses));
        let saved_bytes = plain_bytes - batch.size();
        self.batches.push_back(batch);
        saved_bytes
    }
}

/// The records of a request, ready to be sent.
#[derive(Default)]
pub(super) struct Filled {
    pub queues: BTreeMap<i32, Queue>,
    /// In the order of the request.
    pub placements: Vec<Placement>,
    pub skipped: Skipped,
}

/// Receives the records of a request. None is sent before all are accepted.
pub(crate) struct Batches<'a> {
    destination: Destination,
    filled: Filled,
    call: &'a Call,
    /// A body that came compressed is stored so, unless the topic has a codec of its own.
    compresses: bool,
    /// Of `filled`.
    used_bytes: usize,
    reserved_bytes: usize,
}

impl<'a> Batches<'a> {
    pub(super) fn new(destination: Destination, call: &'a Call) -> Batches<'a> {
        let codec = destination.topic.as_ref().map(|topic| topic.config.compression);
        let compresses = call.was_compressed() && codec == Some(CompressionType::Producer);
        let filled = Filled::default();
        Batches { destination, filled, call, compresses, used_bytes: 0, reserved_bytes: 0 }
    }

    /// The largest key and value that a record without headers may have together.
    pub fn record_bytes_max(&self) -> usize {
        self.destination.batch_bytes_max.saturating_sub(OVERHEAD_BYTES_MAX)
    }

    /// Whether the records are only checked and then dropped, because the topic does not exist yet.
    pub fn is_trial(&self) -> bool {
        self.destination.topic.is_none()
    }

    /// Drops the records that have been added.
    pub fn clear(&mut self) {
        (self.filled, self.used_bytes) = Default::default();
    }

    /// Leaves out the next record. Its result will be `error`.
    pub fn skip(&mut self, error: &GatewayError) -> Result<()> {
        let position = self.next_number()? - 1;
        self.filled.skipped.add(position, error);
        self.used_bytes += size_of::<Placement>();
        Ok(())
    }

    fn next_number(&self) -> Result<usize> {
        match self.filled.placements.len() + self.filled.skipped.count() {
            count @ 0..RECORDS_MAX => Ok(count + 1),
            _ => Err(GatewayError::TooLarge(format!("a request may have {RECORDS_MAX} records"))),
        }
    }

    /// Adds a record. Unless it names a partition, its key picks one as in Kafka's clients.
    pub fn push(&mut self, record: &BorrowedRecord<'_>) -> Result<()> {
        let BorrowedRecord { timestamp_ms: time, key, value, headers, .. } = *record;
        let Destination { ref name, ref topic, batch_bytes_max, needs_keys, .. } = self.destination;
        let number = self.next_number()?;
        if needs_keys && key.is_none() {
            let message = format!("record {number} has no key, which compacted topic {name} needs");
            return Err(GatewayError::Invalid(message));
        }
        if let Some(limit) = self.destination.times.as_ref().and_then(|it| it.exceeded_by(time)) {
            let message =
                format!("the timestamp of record {number} exceeds {limit} of topic {name}");
            return Err(GatewayError::Invalid(message));
        }
        let Some(topic) = topic else {
            self.filled.placements.push(Placement { partition: 0, position: 0 });
            return Ok(());
        };
        let partition = self.partition_of(topic, record)?;
        let queue = self.filled.queues.entry(partition).or_default();
        let size_with =
            |batch: &BatchBuilder| batch.size() + batch.record_size(time, key, value, headers);
        if queue.open.as_ref().is_none_or(|it| size_with(it) > BATCH_BYTES.min(batch_bytes_max)) {
            let batch = BatchBuilder::new();
            let bytes = size_with(&batch);
            if bytes > batch_bytes_max {
                return Err(GatewayError::TooLarge(format!(
                    "record {number} takes {bytes} bytes; max.message.bytes of topic {name} is \
                     {batch_bytes_max}"
                )));
            }
            self.used_bytes += size_of::<BatchBuilder>() + batch.size();
            self.used_bytes -= queue.seal(self.compresses);
            queue.open = Some(batch);
        }
        let batch = queue.open.as_mut().expect("a batch is open");
        let before = batch.size();
        batch.push(time, key, value, headers).map_err(|e| GatewayError::TooLarge(e.to_string()))?;
        self.filled.placements.push(Placement { partition, position: queue.records });
        queue.records += 1;
        self.used_bytes += batch.size() - before + size_of::<Placement>();
        if self.used_bytes >= self.reserved_bytes + RESERVATION_BYTES {
            self.call.memory.grow(self.used_bytes - self.reserved_bytes)?;
            self.reserved_bytes = self.used_bytes;
        }
        Ok(())
    }

    fn partition_of(&self, topic: &Topic, record: &BorrowedRecord<'_>) -> Result<i32> {
        let (count, Call { user, keyless_partition, .. }) =
            (topic.partitions.len() as i32, self.call);
        let partition = match (record.partition, record.key, keyless_partition.get()) {
            (None, Some(key), _) => record::partition_of_key(key, count),
            (Some(partition), ..) | (None, None, Some(&partition)) => partition,
            (None, None, None) => {
                let image = user.image()?;
                *keyless_partition.get_or_init(|| user.gateway.producer.turns.take(&image, topic))
            }
        };
        check_partition(&topic.name, partition, count).map(|()| partition)
    }

    pub(super) fn finish(mut self) -> Result<Filled> {
        for queue in self.filled.queues.values_mut() {
            self.used_bytes -= queue.seal(self.compresses);
        }
        self.call.memory.grow(self.used_bytes.saturating_sub(self.reserved_bytes))?;
        Ok(self.filled)
    }
}
