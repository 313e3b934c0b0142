//! Translates a topic's config into the rules by which `record` validates a batch.
//!
//! Lives on: the shard that owns the partition. Pure, except for the scratch space in which batches
//! are decompressed.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use config::{CompressionType, TimestampType, TopicConfig};
use record::codec::DECOMPRESSED_BYTES_MAX;
use record::{AppendRules, BatchRejection, Codec, Levels, Scratch, Validated, validate_for_append};

use crate::append_part::Origin;
use crate::large_batch::{Validation, inline_bytes_max};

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
    let is_bounded = !matches!(validation, Validation::Unbounded);
    let bytes_max = match is_bounded {
        true => inline_bytes_max(records, config),
        false => Some(DECOMPRESSED_BYTES_MAX),
    };
    let Some(bytes_max) = bytes_max else { return Ok(None) };
    let rules = rules(config, origin, now_ms);
    let mut scratch = scratch.borrow_mut();
    if rules.compression.is_some() {
        scratch.set_levels(levels(config));
    }
    scratch.decompressor().set_bytes_max(bytes_max);
    let validated = validate_for_append(records, &rules, &mut scratch);
    scratch.decompressor().set_bytes_max(DECOMPRESSED_BYTES_MAX);
    match validated {
        Err(BatchRejection::DecompressionBomb { .. }) if is_bounded => Ok(None),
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
        batch_bytes_max: config.max_message_bytes,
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
