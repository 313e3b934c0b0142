//! Reads the WAL and the checkpoints at startup, and keeps what opening partitions needs.

pub(crate) mod recovered_logs;
pub(crate) mod stream;
mod wal_ends;
pub(crate) mod wal_format;
