//! The offsets and uploads that a restore takes from one partition.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use remote_log::{Aborted, GenerationName, ManifestPartition, encode_object};

use crate::chain::Chain;
use crate::past::PartitionPoint;

/// What the bucket has of one partition.
#[derive(Debug)]
pub struct ArchivedPartition {
    /// The topic and index, for messages.
    pub(crate) name: String,
    /// The directory of its segments.
    pub(crate) dir: String,
    /// The generation of its backup, unless it is read from the segments of tiered storage.
    pub(crate) generation: Option<GenerationName>,
    /// If it ends before this offset, compaction may have removed keys that it had then.
    pub compacted_end: i64,
    pub(crate) chain: Chain,
    /// Its entry in the restore point that is restored.
    pub(crate) point: Option<PartitionPoint>,
    /// That entry, if the outcomes of all its open transactions are known.
    pub(crate) decided: Option<ManifestPartition>,
    /// The markers of those that had committed, at the offsets from `end_offset` on.
    pub(crate) late_markers: Vec<Bytes>,
    /// The transactions that are left out, because their markers may be lost.
    pub(crate) undecided: Vec<Aborted>,
    /// The first offset that the bucket has, or the log start offset if it has none.
    pub start_offset: i64,
    /// The offset after the last record that is restored.
    pub end_offset: i64,
    /// The ranges before and after those that the partition held at its last report.
    pub missing: Vec<Range<i64>>,
    /// The ranges that it held at an earlier time, which were deleted since, from the bucket too.
    pub expired: Vec<Range<i64>>,
    /// The number of unknown segments that are left out.
    pub unknown_segments: usize,
    /// The end of its uploads at that report, or 0.
    pub(crate) reported_upload_end: i64,
    /// The approximate size of the uploaded records.
    pub bytes: u64,
    /// The largest timestamp in the first block.
    pub first_timestamp_ms: Option<i64>,
}

impl ArchivedPartition {
    /// A checksum of the transactions that are left out and of the generation, if there are any. A
    /// restore must not continue one with another value, which may have copied the batches of those
    /// transactions, or records whose tombstones this generation lacks.
    pub fn omissions(&self) -> Option<u32> {
        let undecided =
            (!self.undecided.is_empty()).then(|| record::crc32c(&encode_object(&self.undecided)));
        let generation = self.generation.map(|name| record::crc32c(name.to_string().as_bytes()));
        undecided.into_iter().chain(generation).reduce(|one, other| one ^ other)
    }

    /// The number of uploads whose index was rebuilt from their records.
    pub fn rebuilt_indexes(&self) -> usize {
        let rebuilt = self.chain.runs.iter().filter(|run| run.rebuilt.is_some());
        rebuilt.map(|run| run.name).collect::<BTreeSet<_>>().len()
    }

    /// The offset after the last batch of its reader.
    pub fn restored_end(&self) -> i64 {
        self.end_offset + self.late_markers.len() as i64
    }

    /// Moves the end back.
    pub(crate) fn end_at(&mut self, end: i64) {
        let share = (end - self.start_offset) as f64 / (self.end_offset - self.start_offset) as f64;
        (self.end_offset, self.bytes) = (end, (self.bytes as f64 * share) as u64);
    }

    pub(crate) fn describe_transaction(&self, producer_id: i64, first_offset: i64) -> String {
        let name = &self.name;
        format!("the transaction of producer {producer_id} from offset {first_offset} of {name}")
    }

    pub(crate) fn describe(&self, offsets: &Range<i64>) -> String {
        format!("offsets {} to {} of {}", offsets.start, offsets.end - 1, self.name)
    }
}
