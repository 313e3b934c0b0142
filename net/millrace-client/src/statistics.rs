//! The counters that an application can export.

/// Totals since the client was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Statistics {
    /// Records that are [written](crate::Outcome::Written).
    pub records_written: u64,
    /// Records with another outcome.
    pub records_failed: u64,
    /// Records that the application has taken from the consumer.
    pub records_read: u64,
    /// Requests of all kinds, including retries.
    pub requests: u64,
    /// Bytes of requests, before encryption.
    pub bytes_sent: u64,
    /// Bytes of responses, after decryption.
    pub bytes_received: u64,
    /// Attempts to open a connection.
    pub connects: u64,
    /// Connections that were replaced for their [silence](crate::Options::suspect_after).
    pub connections_replaced: u64,
}
