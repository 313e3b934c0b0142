//! Millrace's extensions for copying a topic from elsewhere with its offsets.
//!
//! They use Kafka's requests with values that Kafka rejects; `docs/reference/protocol.md` describes
//! them.

use bytes::{Buf, BufMut, Bytes};

/// A config in CreateTopics that creates a read-only copy. Its value identifies the source.
pub const SOURCE_KEY: &str = "millrace.copy.source";
/// The longest value of [`SOURCE_KEY`].
pub const SOURCE_BYTES_MAX: usize = 512;
/// The config resource that describes and promotes a copy. Its name is the topic's.
pub const RESOURCE_TYPE: i8 = 67;
/// In DescribeConfigs: `true` until the copy is promoted.
pub const READ_ONLY_KEY: &str = "millrace.copy.read.only";
/// In IncrementalAlterConfigs: promotes the copy. The value is the source's next producer id.
pub const PROMOTE_KEY: &str = "millrace.copy.promote";
/// The `acks` of a Produce request whose records are a [`CopyHeader`] and batches with offsets.
pub const ACKS: i16 = 0x4d52;

/// Precedes the batches of a partition in a Produce request with [`ACKS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyHeader {
    /// The append happens only if the log ends here.
    pub expected_end: i64,
    /// The log start offset after the append, unless it is already higher.
    pub log_start: i64,
    /// The log end offset after the append, unless the batches end later.
    pub end: i64,
}

impl CopyHeader {
    /// Encodes the header, to be followed by batches.
    pub fn put(&self, out: &mut impl BufMut) {
        [self.expected_end, self.log_start, self.end].into_iter().for_each(|it| out.put_i64(it));
    }

    /// Removes the header from the start of `records`. Returns `None` if they are too short.
    pub fn take(records: &mut Bytes) -> Option<CopyHeader> {
        (records.len() >= 3 * size_of::<i64>()).then(|| CopyHeader {
            expected_end: records.get_i64(),
            log_start: records.get_i64(),
            end: records.get_i64(),
        })
    }
}
