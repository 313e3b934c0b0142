//! The topic configs that apply to a log, under Kafka's names.

/// Settings of one log; shared by the partitions of a topic. Defaults are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`: a segment is rolled before it exceeds this size.
    pub segment_bytes: u32,
    /// `segment.ms`: a segment is rolled when a batch is this much newer than its first batch.
    pub segment_ms: i64,
    /// `index.interval.bytes`: bytes of batches between index entries.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: a segment is closed when one of its indexes has grown to this.
    pub segment_index_bytes: u32,
    /// `retention.ms`; below zero: no limit.
    pub retention_ms: i64,
    /// `retention.bytes`; below zero: no limit.
    pub retention_bytes: i64,
    /// `cleanup.policy` has `delete`.
    pub delete: bool,
    /// `cleanup.policy` has `compact`.
    pub compact: bool,
    /// `min.compaction.lag.ms`: a segment with a younger record is not compacted.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: a dirty segment with older records is due for compaction, however
    /// small it is.
    pub max_compaction_lag_ms: i64,
    /// `delete.retention.ms`: how long compaction keeps a tombstone.
    pub delete_retention_ms: i64,
    /// `file.delete.delay.ms`: how long a deleted file is kept for reads in progress.
    pub file_delete_delay_ms: u64,
    /// `producer.id.expiration.ms`: producers inactive for this long are dropped from snapshots.
    pub producer_id_expiration_ms: i64,
    /// The partition has other replicas, so retention checks for missing files even in an idle log.
    pub has_replicas: bool,
}

impl Default for LogConfig {
    fn default() -> LogConfig {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3600 * 1000,
            index_interval_bytes: 4096,
            segment_index_bytes: 10 << 20,
            retention_ms: 7 * 24 * 3600 * 1000,
            retention_bytes: -1,
            delete: true,
            compact: false,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 24 * 3600 * 1000,
            file_delete_delay_ms: 60_000,
            producer_id_expiration_ms: 24 * 3600 * 1000,
            has_replicas: false,
        }
    }
}
