//! The configuration and limits of a transaction coordinator; defaults are Kafka's.
//!
//! State that is already in the log is always loaded, even if it exceeds the limits.

/// The `transaction.*` keys, and limits that Kafka does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `transaction.max.timeout.ms`
    pub timeout_ms_max: i32,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub timeout_check_interval_ms: i32,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: i32,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub expiration_check_interval_ms: i32,
    /// Memory of a shard's coordinators above which no transactional id is added.
    pub shard_ids_bytes_max: usize,
    /// Memory of a shard's coordinators above which no partition is added. It is higher than the
    /// limit for ids, so that a flood of ids leaves room for the transactions of known producers.
    pub shard_bytes_max: usize,
    /// Maximum size of one transaction's partition list, which must fit in a record.
    pub partitions_bytes_max: usize,
    /// Maximum requests per transactional id that wait for the previous transaction to complete.
    pub waiting_requests_max: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            timeout_ms_max: 900_000,
            timeout_check_interval_ms: 10_000,
            id_expiration_ms: 604_800_000,
            expiration_check_interval_ms: 3_600_000,
            shard_ids_bytes_max: 96 << 20,
            shard_bytes_max: 128 << 20,
            partitions_bytes_max: 512 << 10,
            waiting_requests_max: 1_024,
        }
    }
}
