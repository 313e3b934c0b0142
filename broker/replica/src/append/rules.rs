//! Translates a topic's config into the rules by which `record` validates a batch.
//!
//! Lives on: the shard that owns the partition. Pure, except for the scratch space in which batches
//! are decompressed.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use config::{CompressionType, ConditionalAppend, TimestampType, TopicConfig};
use record::codec::DECOMPRESSED_BYTES_MAX;
use record::{
    AppendRules, BatchHeader, BatchRejection, Codec, Levels, Scratch, Validated,
    validate_for_append,
};

use crate::acks::append_part::Origin;
use crate::append::validation::Validation;

pub(super) const KIB: usize = 1 << 10;
/// The largest uncompressed batch that the shard validates itself, and its number of records.
const PLAIN_BYTES_MAX: usize = 8192 * KIB;
const PLAIN_RECORDS_MAX: i32 = 200_000;
/// A compressed batch is assumed to expand at least this much.
const RATIO_ASSUMED: usize = 2;
/// Simulated batches are small, so one compressed batch in this many counts as large.
const SIMULATED_LARGE_ONE_IN: u32 = 4;

/// Returns `None` for a batch that must be validated off the shard.
pub(crate) fn validate(
    scratch: &RefCell<Scratch>,
    records: &Bytes,
    config: &Arc<TopicConfig>,
    origin: Origin,
    now_ms: i64,
    validation: Validation<'_>,
) -> Result<Option<Validated>, BatchRejection> {
    if let Some(batch) = validation.result(config) {
        return Ok(Some(batch.validated.clone()));
    }
    let Some(bytes_max) = inline_bytes_max(records, config) else { return Ok(None) };

    let rules = rules(config, origin, now_ms);
    let mut scratch = scratch.borrow_mut();
    if rules.compression.is_some() {
        scratch.set_levels(levels(config));
    }

    scratch.decompressor().set_bytes_max(bytes_max);
    let validated = validate_for_append(records, &rules, &mut scratch);
    scratch.decompressor().set_bytes_max(DECOMPRESSED_BYTES_MAX);

    match validated {
        // The batch exceeds the shard's bound. A helper thread validates it with its own bound.
        Err(BatchRejection::DecompressionBomb { .. }) => Ok(None),
        validated => validated.map(Some),
    }
}

/// Kafka rejects some batches before they reach the log, and then reports no log start offset.
pub(crate) fn is_rejected_by_the_log(rejection: &BatchRejection) -> bool {
    !matches!(
        rejection,
        BatchRejection::NoBatch
            | BatchRejection::SeveralBatches
            | BatchRejection::OldMagic { .. }
            | BatchRejection::ZstdTooEarly
            | BatchRejection::Corrupt(_)
            | BatchRejection::TooLarge { .. }
    )
}

pub(crate) fn rules(config: &TopicConfig, origin: Origin, now_ms: i64) -> AppendRules {
    let api_version = match origin {
        Origin::Client { api_version, .. } => api_version,
        Origin::Coordinator => i16::MAX,
    };
    AppendRules {
        api_version,
        timestamp_type: match config.timestamp_type {
            TimestampType::CreateTime => record::TimestampType::CreateTime,
            TimestampType::LogAppendTime => record::TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: config.timestamp_before_max_ms,
        timestamp_after_max_ms: config.timestamp_after_max_ms,
        now_ms,
        compacted: config.cleanup_policy.compact,
        allows_condition: config.conditional_append != ConditionalAppend::Off,
        batch_bytes_max: config.max_message_bytes,
        decompressed_record_bytes_max: config.max_decompressed_message_bytes,
        compression: target_codec(config),
        ..AppendRules::default()
    }
}

/// The codec in which the topic stores every batch, if it has one.
pub(crate) fn target_codec(config: &TopicConfig) -> Option<Codec> {
    match config.compression {
        CompressionType::Producer => None,
        CompressionType::Uncompressed => Some(Codec::None),
        CompressionType::Gzip(_) => Some(Codec::Gzip),
        CompressionType::Snappy => Some(Codec::Snappy),
        CompressionType::Lz4(_) => Some(Codec::Lz4),
        CompressionType::Zstd(_) => Some(Codec::Zstd),
    }
}

pub(crate) fn levels(config: &TopicConfig) -> Levels {
    let mut levels = Levels::default();
    match config.compression {
        CompressionType::Gzip(level) => levels.gzip = level,
        CompressionType::Zstd(level) => levels.zstd = level,
        _ => {}
    }
    levels
}

/// The most bytes to which the shard decompresses this batch itself; `None` if it is large anyway.
pub(crate) fn inline_bytes_max(records: &[u8], config: &TopicConfig) -> Option<usize> {
    let Ok(header) = BatchHeader::parse_prefix(records) else { return Some(0) };
    // This fault is found before any record is read.
    if header.size > config.max_message_bytes {
        return Some(0);
    }
    let Ok(source) = header.attributes.codec() else { return Some(0) };

    if cfg!(simulation) && source != Codec::None && header.crc % SIMULATED_LARGE_ONE_IN == 0 {
        return None;
    }

    let (mut bytes_max, ratio) = match source {
        Codec::None => (PLAIN_BYTES_MAX, 1),
        Codec::Gzip => (1088 * KIB, RATIO_ASSUMED),
        Codec::Snappy | Codec::Lz4 | Codec::Zstd => (2048 * KIB, RATIO_ASSUMED),
    };
    if target_codec(config).is_some_and(|target| target != source) {
        bytes_max = bytes_max.min(rewritten_bytes_max(config.compression));
    }

    let is_small = header.size * ratio <= bytes_max && header.records_count <= PLAIN_RECORDS_MAX;
    is_small.then_some(bytes_max)
}

/// The input that a codec compresses in about 2 ms.
fn rewritten_bytes_max(compression: CompressionType) -> usize {
    match compression {
        CompressionType::Zstd(16..) => 4 * KIB,
        CompressionType::Zstd(10..) | CompressionType::Gzip(7..) => 16 * KIB,
        CompressionType::Zstd(4..) | CompressionType::Gzip(_) => 64 * KIB,
        CompressionType::Zstd(_) => 256 * KIB,
        _ => 512 * KIB,
    }
}
