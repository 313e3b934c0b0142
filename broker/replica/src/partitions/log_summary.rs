//! What other crates may know about a log without touching it.

use local_store::log::Log;

/// The offsets and the size of a partition's segments or spill log, at one moment.
#[derive(Clone, Copy, Debug)]
pub struct LogSummary {
    /// The first offset that may be read.
    pub start_offset: i64,
    /// The start offset that the next checkpoint will record.
    pub next_start_offset: i64,
    /// The offset of the batch that will be appended next.
    pub end_offset: i64,
    /// The end offset at the last sync.
    pub synced_end: i64,
    /// The end offset in the last durable checkpoint.
    pub checkpointed_end: i64,
    /// See [`Log::cleaned_offset`].
    pub cleaned_offset: i64,
    /// See [`Log::compacted_end`].
    pub compacted_end: i64,
    /// See [`Log::rewrites`].
    pub rewrites: u64,
    /// The bytes of all batches, including those before the start offset.
    pub bytes: u64,
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// Whether its cleanup policy includes compaction.
    pub is_compacted: bool,
    /// Whether something was written since the last sync.
    pub is_dirty: bool,
    /// Whether a segment was closed since the last checkpoint.
    pub has_rolled: bool,
    /// Whether its files are closed: the replica is offline, and no rebuild is under way.
    pub is_closed: bool,
}

impl LogSummary {
    pub(crate) fn of(log: &Log) -> LogSummary {
        let config = log.config();
        LogSummary {
            start_offset: log.log_start_offset(),
            next_start_offset: log.next_start_offset(),
            end_offset: log.end_offset(),
            synced_end: log.synced_state().end_offset,
            checkpointed_end: log.checkpointed_end(),
            cleaned_offset: log.cleaned_offset(),
            compacted_end: log.compacted_end(),
            rewrites: log.rewrites(),
            bytes: log.bytes(),
            segment_bytes: config.segment_bytes,
            is_compacted: config.compact,
            is_dirty: log.is_dirty(),
            has_rolled: log.has_rolled_since_checkpoint(),
            is_closed: log.is_offline(),
        }
    }

    /// The cleaned offset, or 0 if the log has no record below it.
    pub fn effective_cleaned_offset(&self) -> i64 {
        self.zero_unless_within(self.cleaned_offset)
    }

    /// The end of the compacted records, or 0 if the log has none of them.
    pub fn effective_compacted_end(&self) -> i64 {
        self.zero_unless_within(self.compacted_end)
    }

    fn zero_unless_within(&self, end: i64) -> i64 {
        if end > self.start_offset { end } else { 0 }
    }
}
