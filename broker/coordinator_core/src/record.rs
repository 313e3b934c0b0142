//! The records of an internal topic, as state machines write and replay them.

use bytes::Bytes;
use thiserror::Error;

/// One record for the partition. A record without a value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// A producer id with its epoch.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

/// Ends a producer's transaction on one partition.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer: Producer,
    pub is_commit: bool,
    pub coordinator_epoch: i32,
    /// The marker's epoch is higher than that of the transaction's records (KIP-890).
    pub bumps_epoch: bool,
}

/// One record of the log during loading.
#[derive(Copy, Clone, Debug)]
pub struct ReplayedRecord<'a> {
    pub offset: i64,
    /// Set if the record belongs to a transaction, which a later marker commits or aborts.
    pub producer: Option<Producer>,
    pub key: &'a [u8],
    /// `None` for a tombstone.
    pub value: Option<&'a [u8]>,
}

/// A record that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RecordError {
    #[error("{what} is truncated: a field needs {needed} bytes, {present} remain")]
    Truncated { what: &'static str, needed: usize, present: usize },
    #[error("{what} has version {version}, the highest known is {highest}")]
    UnknownVersion { what: &'static str, version: i16, highest: i16 },
    #[error("{what} has invalid length {length}")]
    BadLength { what: &'static str, length: i64 },
    #[error("{what} has unknown state {state}")]
    UnknownState { what: &'static str, state: i16 },
    #[error("{what} is not UTF-8")]
    NotUtf8 { what: &'static str },
}
