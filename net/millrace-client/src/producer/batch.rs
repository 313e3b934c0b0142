//! A batch from its first record until its deliveries are taken, and the memory of all batches.

use std::time::Duration;

use record::{BatchBuilder, BatchView, Codec, ProducerFields, increment_sequence};

use super::value::Value;
use crate::network::Serial;
use crate::{Compression, Error, Options, Outcome, ProducerRecord};

/// What a batch costs besides its bytes and tokens.
const BATCH_OVERHEAD_BYTES: usize = size_of::<Batch>() + record::layout::RECORDS;
const TOKEN_BYTES: usize = size_of::<u64>();
const FITS: &str = "the send buffer is smaller than the largest batch";

/// A request that carries a batch and awaits its response.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub serial: Serial,
    pub broker: i32,
}

pub(super) struct Batch {
    pub builder: BatchBuilder,
    pub tokens: Vec<u64>,
    /// Set by the first poll that sees the batch, since a send does not know the time.
    pub deadline: Option<Duration>,
    /// Set when it is first sent. From then on it takes no records.
    pub numbering: Option<ProducerFields>,
    /// The condition for its append. Set when it is first sent, and kept in a new epoch.
    pub expected_offset: Option<i64>,
    pub attempt: Option<Attempt>,
    /// Whether an attempt may have written it.
    pub is_in_doubt: bool,
    /// Whether the broker has rejected its size, so that it must be split before a retry.
    pub is_too_large: bool,
    /// The error of the latest attempt.
    pub error: Option<Error>,
    /// With the offset of the first record.
    pub outcome: Option<Outcome>,
    /// The most that its buffers have held in earlier uses.
    kept_bytes: usize,
}

impl Batch {
    /// The bytes that it counts towards the send buffer.
    fn bytes(&self) -> usize {
        size_of::<Batch>() + self.builder.size() + TOKEN_BYTES * self.tokens.len()
    }

    /// Gives up an attempt that the broker may have served, or may yet serve.
    pub fn abandon_attempt(&mut self) {
        self.is_in_doubt |= self.attempt.take().is_some();
    }

    pub fn failure(&self) -> Option<&Error> {
        match self.outcome.as_ref()? {
            Outcome::Written { .. } => None,
            Outcome::NotWritten(error) | Outcome::Unknown(error) => Some(error),
        }
    }

    pub fn fail(&mut self, error: Error) {
        self.abandon_attempt();
        let outcome = if self.is_in_doubt { Outcome::Unknown } else { Outcome::NotWritten };
        self.outcome.get_or_insert(outcome(error));
    }
}

/// Reuses the buffers of batches. Both `used_bytes` and `kept_bytes` are at most `bytes_max`,
/// except that splits may take `used_bytes` to twice that.
pub(super) struct BatchPool {
    codec: Codec,
    is_transactional: bool,
    batch_bytes_max: usize,
    bytes_max: usize,
    used_bytes: usize,
    /// The sum over all batches, free or not.
    kept_bytes: usize,
    free: Vec<Batch>,
}

impl BatchPool {
    pub fn new(options: &Options) -> BatchPool {
        let codec = match options.compression {
            Compression::None => Codec::None,
            Compression::Gzip => Codec::Gzip,
            Compression::Snappy => Codec::Snappy,
            Compression::Lz4 => Codec::Lz4,
            Compression::Zstd => Codec::Zstd,
        };
        BatchPool {
            codec,
            is_transactional: options.transactional_id.is_some(),
            batch_bytes_max: options.batch_bytes_max,
            bytes_max: options.send_buffer_bytes,
            used_bytes: 0,
            kept_bytes: 0,
            free: Vec::new(),
        }
    }

    /// Adds a record to an open batch, or returns the value if the batch is full.
    #[inline(always)]
    pub fn append<V: Value>(
        &mut self,
        batch: &mut Batch,
        record: &ProducerRecord<'_>,
        timestamp_ms: i64,
        value: V,
    ) -> Result<Option<V>, Error> {
        let Batch { builder, tokens, .. } = batch;
        let batch_bytes = builder.size();
        let next = builder.next_record(timestamp_ms, record.key, value.bytes(), record.headers);
        if batch_bytes + next.size() > self.batch_bytes_max {
            return Ok(Some(value));
        }
        let used_bytes = admit(next.size() + TOKEN_BYTES, self.used_bytes, self.bytes_max)?;
        value.push(next).expect(FITS);
        self.used_bytes = used_bytes;
        tokens.push(record.token);
        Ok(None)
    }

    /// A new batch with one record.
    pub fn start(
        &mut self,
        record: &ProducerRecord<'_>,
        timestamp_ms: i64,
        value: impl Value,
    ) -> Result<Batch, Error> {
        // The batch stays in the pool if the record is rejected or its writer panics.
        let spare = self.take();
        self.free.push(spare);
        let Batch { builder, tokens, .. } = self.free.last_mut().expect("it was just added");
        let next = builder.next_record(timestamp_ms, record.key, value.bytes(), record.headers);
        let bytes = BATCH_OVERHEAD_BYTES + next.size() + TOKEN_BYTES;
        let used_bytes = admit(bytes, self.used_bytes, self.bytes_max)?;
        value.push(next).expect(FITS);
        self.used_bytes = used_bytes;
        tokens.push(record.token);
        Ok(self.take())
    }

    fn take(&mut self) -> Batch {
        self.free.pop().unwrap_or_else(|| {
            let builder = BatchBuilder::new().codec(self.codec);
            empty(builder.transactional(self.is_transactional), Vec::new(), 0)
        })
    }

    /// Whether there is room for the overhead of another batch.
    pub fn can_split(&self) -> bool {
        self.used_bytes + BATCH_OVERHEAD_BYTES <= 2 * self.bytes_max
    }

    /// Divides a batch of several records in two. Each record keeps its sequence number.
    pub fn split(&mut self, mut whole: Batch) -> [Batch; 2] {
        const OWN: &str = "the client's own batch is valid";
        let mut plain = std::mem::take(&mut whole.builder).codec(Codec::None);
        let view = BatchView::parse(plain.finish().expect(OWN)).expect(OWN);
        let mut records = view.records().expect(OWN);
        let (count, mut headers) = (whole.tokens.len(), Vec::new());
        let halves = [0..count / 2, count / 2..count].map(|range| {
            let mut half = self.take();
            for record in records.by_ref().take(range.len()).map(|record| record.expect(OWN)) {
                headers.clear();
                headers.extend(record.headers.map(|header| (header.key, header.value)));
                let timestamp_ms = view.header.base_timestamp + record.timestamp_delta;
                half.builder.push(timestamp_ms, record.key, record.value, &headers).expect(OWN);
            }
            half.numbering = whole.numbering.map(|fields| ProducerFields {
                base_sequence: increment_sequence(fields.base_sequence, range.start as i32),
                ..fields
            });
            half.builder.set_producer(half.numbering.unwrap_or_default());
            half.expected_offset =
                whole.expected_offset.map(|it| it.saturating_add(range.start as i64));
            half.tokens.extend_from_slice(&whole.tokens[range]);
            (half.deadline, half.is_in_doubt) = (whole.deadline, whole.is_in_doubt);
            self.used_bytes += half.bytes();
            half
        });
        whole.builder = plain.codec(self.codec);
        self.release(whole);
        halves
    }

    pub fn release(&mut self, batch: Batch) {
        self.used_bytes -= batch.bytes();
        let kept_bytes = batch.kept_bytes.max(batch.bytes());
        self.kept_bytes -= batch.kept_bytes;
        if self.kept_bytes + kept_bytes <= self.bytes_max {
            self.kept_bytes += kept_bytes;
            let Batch { mut builder, mut tokens, .. } = batch;
            builder.clear();
            tokens.clear();
            self.free.push(empty(builder, tokens, kept_bytes));
        }
    }
}

/// Returns the use of the send buffer with `bytes` more.
///
/// Errors: `BufferFull`, or `RecordTooLarge` if no amount of waiting would make room.
#[inline(always)]
fn admit(bytes: usize, used_bytes: usize, bytes_max: usize) -> Result<usize, Error> {
    if used_bytes + bytes <= bytes_max {
        return Ok(used_bytes + bytes);
    }
    std::hint::cold_path();
    Err(match bytes > bytes_max {
        true => Error::RecordTooLarge { bytes, bytes_max },
        false => Error::BufferFull,
    })
}

fn empty(builder: BatchBuilder, tokens: Vec<u64>, kept_bytes: usize) -> Batch {
    Batch {
        builder,
        tokens,
        deadline: None,
        numbering: None,
        expected_offset: None,
        attempt: None,
        is_in_doubt: false,
        is_too_large: false,
        error: None,
        outcome: None,
        kept_bytes,
    }
}
