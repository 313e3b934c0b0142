//! The configuration and limits of a transaction coordinator; defaults are Kafka's.
//!
//! State that is already in the log is always loaded, even if it exceeds the limits.

use limiter::Pool;

/// The `transaction.*` keys, and limits that Kafka does not have.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `transaction.max.timeout.ms`
    pub timeout_ms_max: i32,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub timeout_check_interval_ms: i32,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: i32,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub expiration_check_interval_ms: i32,
    /// The memory of the transactional ids on the node.
    pub ids_pool: Pool,
    /// The memory of their partition lists. It is separate, so that a flood of ids leaves room for
    /// the transactions of known producers.
    pub partitions_pool: Pool,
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
            ids_pool: Pool::of_bytes(96 << 20),
            partitions_pool: Pool::of_bytes(32 << 20),
            partitions_bytes_max: 512 << 10,
            waiting_requests_max: 1_024,
        }
    }
}
