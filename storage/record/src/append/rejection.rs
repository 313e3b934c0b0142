//! The reasons for rejecting a batch, and their error messages.

use crate::builder::BuildError;
use crate::codec::CodecError;
use crate::error::BatchError;
use crate::records::RecordFault;

/// Produce versions below this may not carry zstd.
pub(super) const ZSTD_API_VERSION: i16 = 7;
/// The maximum number of record errors per rejected batch. Kafka lists all, which can make a
/// response many times larger than its request.
pub const RECORD_ERRORS_MAX: usize = 1000;

/// The category of a rejection; the broker maps it to an error code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectionKind {
    /// CORRUPT_MESSAGE
    CorruptMessage,
    /// INVALID_RECORD
    InvalidRecord,
    /// INVALID_TIMESTAMP
    InvalidTimestamp,
    /// MESSAGE_TOO_LARGE
    MessageTooLarge,
    /// UNSUPPORTED_COMPRESSION_TYPE
    UnsupportedCompressionType,
    /// UNKNOWN_SERVER_ERROR: Kafka returns this where its own code throws
    Unknown,
}

/// The reason why a batch is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchRejection {
    #[error("no complete record batch")]
    NoBatch,
    #[error("more than one record batch for one partition")]
    SeveralBatches,
    /// The first bytes are not the start of a batch.
    #[error(transparent)]
    NotABatch(BatchError),
    #[error(transparent)]
    Corrupt(BatchError),
    #[error("record batches of format {magic} are not accepted")]
    OldMagic { magic: i8 },
    #[error("zstd needs Produce version {ZSTD_API_VERSION}")]
    ZstdTooEarly,
    #[error("compression codec {id} is unknown")]
    UnknownCodec { id: u8 },
    #[error("base offset of a produced batch is {base_offset}, not 0")]
    BaseOffset { base_offset: i64 },
    #[error("batch of {size} bytes is larger than {max}")]
    TooLarge { size: usize, max: usize },
    #[error("batch declares {count} records and a last offset delta of {last_offset_delta}")]
    Counts { count: i32, last_offset_delta: i32 },
    #[error("clients may not write control batches")]
    Control,
    #[error("sequence {sequence} with producer id {producer_id}")]
    Sequence { producer_id: i64, sequence: i32 },
    #[error(transparent)]
    Undecodable(CodecError),
    #[error("more than {max} bytes after decompression")]
    DecompressionBomb { max: usize },
    #[error("record {index} decompresses to {size} bytes; max.decompressed.message.bytes is {max}")]
    RecordTooLarge { index: u32, size: usize, max: usize },
    #[error("record {index}: {fault}")]
    Malformed { index: u32, fault: RecordFault },
    #[error("{left} trailing bytes after the last record")]
    TrailingBytes { left: usize },
    /// A compressed batch, to be stored as sent, whose offset deltas are not 0, 1, 2...
    #[error("offset deltas of a compressed batch are not consecutive")]
    OffsetDeltas,
    #[error("{}", records_message(.0))]
    Records(Vec<RecordError>),
    #[error("rewritten batch: {0}")]
    Rewrite(BuildError),
}

impl BatchRejection {
    pub fn kind(&self) -> RejectionKind {
        use RejectionKind::*;
        match self {
            Self::NotABatch(_) | Self::Corrupt(_) => CorruptMessage,
            Self::TooLarge { .. } | Self::DecompressionBomb { .. } => MessageTooLarge,
            Self::ZstdTooEarly => UnsupportedCompressionType,
            Self::UnknownCodec { .. }
            | Self::Undecodable(_)
            | Self::OffsetDeltas
            | Self::Rewrite(_)
            | Self::Malformed { fault: RecordFault::LengthTooLong, .. } => Unknown,
            Self::Records(errors) if any_timestamp(errors) => InvalidTimestamp,
            Self::NoBatch
            | Self::SeveralBatches
            | Self::OldMagic { .. }
            | Self::BaseOffset { .. }
            | Self::Counts { .. }
            | Self::Control
            | Self::Sequence { .. }
            | Self::Malformed { .. }
            | Self::RecordTooLarge { .. }
            | Self::TrailingBytes { .. }
            | Self::Records(_) => InvalidRecord,
        }
    }

    /// Errors of individual records, for the response's `record_errors`.
    pub fn record_errors(&self) -> &[RecordError] {
        match self {
            Self::Records(errors) => errors,
            _ => &[],
        }
    }

    /// The response's `error_message`. Kafka sends one with record errors, and when the first bytes
    /// are not the start of a batch. Millrace also names the limit that a record exceeds.
    pub fn error_message(&self) -> Option<String> {
        match self {
            Self::Records(errors) => Some(records_message(errors)),
            Self::NotABatch(_) | Self::RecordTooLarge { .. } => Some(self.to_string()),
            _ => None,
        }
    }
}

fn any_timestamp(errors: &[RecordError]) -> bool {
    errors.iter().any(|e| !matches!(e.fault, RecordErrorFault::NullKey))
}

fn records_message(errors: &[RecordError]) -> String {
    use std::fmt::Write;
    if any_timestamp(errors) {
        return "One or more records have been rejected due to invalid timestamp".into();
    }
    let mut out = format!(
        "One or more records have been rejected due to {} record errors in total, and only \
         showing the first three errors at most: [",
        errors.len()
    );
    for (i, e) in errors.iter().take(3).enumerate() {
        let comma = if i == 0 { "" } else { ", " };
        let _ = write!(out, "{comma}RecordError(batchIndex={}, message='{e}')", e.batch_index);
    }
    out.push(']');
    out
}

/// One rejected record. `Display` gives the message for the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordError {
    /// Position of the record in its batch.
    pub batch_index: i32,
    pub fault: RecordErrorFault,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordErrorFault {
    NullKey,
    /// The inclusive bounds are those in force at validation.
    Timestamp {
        timestamp: i64,
        offset: i64,
        from: i64,
        to: i64,
    },
    /// The producer set the `LogAppendTime` bit.
    TimestampType,
}

impl std::fmt::Display for RecordError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.fault {
            RecordErrorFault::NullKey => {
                f.write_str("Compacted topic cannot accept message without key")
            }
            RecordErrorFault::Timestamp { timestamp, offset, from, to } => write!(
                f,
                "Timestamp {timestamp} of message with offset {offset} is out of range. The \
                 timestamp should be within [{from}, {to}]"
            ),
            RecordErrorFault::TimestampType => f.write_str(
                "Invalid timestamp type in message. Producer should not set timestamp type to \
                 LogAppendTime.",
            ),
        }
    }
}
