//! A batch from its first record until its deliveries are taken, and the memory of all batches.

use std::time::Duration;

use record::{BatchBuilder, Codec, ProducerFields};

use crate::network::Serial;
use crate::{Compression, Error, Options, Outcome};

/// What a batch costs besides its bytes and tokens.
pub(super) const BATCH_OVERHEAD_BYTES: usize = size_of::<Batch>() + record::layout::RECORDS;
pub(super) const TOKEN_BYTES: usize = size_of::<u64>();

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
    pub attempt: Option<Attempt>,
    /// Whether an attempt may have written it.
    pub is_in_doubt: bool,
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

    pub fn fail(&mut self, error: Error) {
        self.abandon_attempt();
        let outcome = if self.is_in_doubt { Outcome::Unknown } else { Outcome::NotWritten };
        self.outcome.get_or_insert(outcome(error));
    }
}

/// Reuses the buffers of batches. Both `used_bytes` and `kept_bytes` are at most `bytes_max`.
pub(super) struct BatchPool {
    codec: Codec,
    is_transactional: bool,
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
            bytes_max: options.send_buffer_bytes,
            used_bytes: 0,
            kept_bytes: 0,
            free: Vec::new(),
        }
    }

    /// Errors: `BufferFull`, or `RecordTooLarge` if no amount of waiting would make room.
    #[inline]
    pub fn reserve(&mut self, bytes: usize) -> Result<(), Error> {
        if bytes <= self.bytes_max - self.used_bytes {
            self.used_bytes += bytes;
            return Ok(());
        }
        Err(match bytes > self.bytes_max {
            true => Error::RecordTooLarge { bytes, bytes_max: self.bytes_max },
            false => Error::BufferFull,
        })
    }

    /// The size of a record that is the first of its batch.
    pub fn first_record_bytes(&mut self, size: impl FnOnce(&BatchBuilder) -> usize) -> usize {
        let batch = self.take();
        let bytes = size(&batch.builder);
        self.free.push(batch);
        bytes
    }

    /// An empty batch, for which the caller has reserved [`BATCH_OVERHEAD_BYTES`].
    pub fn take(&mut self) -> Batch {
        self.free.pop().unwrap_or_else(|| {
            let builder = BatchBuilder::new().codec(self.codec);
            empty(builder.transactional(self.is_transactional), Vec::new(), 0)
        })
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

fn empty(builder: BatchBuilder, tokens: Vec<u64>, kept_bytes: usize) -> Batch {
    Batch {
        builder,
        tokens,
        deadline: None,
        numbering: None,
        attempt: None,
        is_in_doubt: false,
        error: None,
        outcome: None,
        kept_bytes,
    }
}
