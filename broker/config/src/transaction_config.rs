//! The settings of the transaction coordinator.

/// The `transaction.*` and `transactional.*` keys that the coordinator uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionConfig {
    pub topic_partitions: usize,
    pub topic_replication_factor: usize,
    pub topic_min_insync_replicas: i32,
    pub topic_segment_bytes: i32,
    pub timeout_ms_max: i32,
    pub timeout_check_interval_ms: i32,
    pub id_expiration_ms: i32,
    pub expiration_check_interval_ms: i32,
}

impl TransactionConfig {
    /// Reads the keys through `int`. All of them are at least 1.
    pub(crate) fn read(int: impl Fn(&str) -> i32) -> TransactionConfig {
        TransactionConfig {
            topic_partitions: int("transaction.state.log.num.partitions") as usize,
            topic_replication_factor: int("transaction.state.log.replication.factor") as usize,
            topic_min_insync_replicas: int("transaction.state.log.min.isr"),
            topic_segment_bytes: int("transaction.state.log.segment.bytes"),
            timeout_ms_max: int("transaction.max.timeout.ms"),
            timeout_check_interval_ms: int(
                "transaction.abort.timed.out.transaction.cleanup.interval.ms",
            ),
            id_expiration_ms: int("transactional.id.expiration.ms"),
            expiration_check_interval_ms: int(
                "transaction.remove.expired.transaction.cleanup.interval.ms",
            ),
        }
    }
}
