//! Reads the batches of an unconfirmed stray that are compared with the committed ones.

use std::path::Path;

use local_store::log::{
    DirOwner, FirstBatch, LastBatch, LogError, PARTITION_METADATA, UNCOMMITTED_PREFIX,
    first_batch_in, last_batch_in, last_valid_batch_in, owner_of_dir,
};
use metadata::{PartitionId, TopicId};
use record::BatchHeader;
use replica::index_of_stray;
use runtime::fs;

use super::torn::TornCopy;
use super::unconfirmed::Finding;

/// What a stray offers for a comparison.
pub(super) enum Batches {
    /// It has none, or a crash left it without its topic's id: nothing is truncated before that is
    /// written.
    None,
    Unreadable(PartitionId, TornCopy),
    /// Its bytes cannot be compared, and the search for its valid batches has failed.
    Hidden,
    Sampled(Sample),
}

/// The part of a stray that is compared.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub id: PartitionId,
    /// The first offset that the stray may hold.
    pub start_offset: i64,
    pub first: BatchHeader,
    pub last: BatchHeader,
    /// A later leader had the right to replace the batches.
    pub is_replaceable: bool,
}

impl Sample {
    async fn read(dir: &Path, id: PartitionId, last: BatchHeader) -> Result<Sample, LogError> {
        let FirstBatch { start_offset, header: first } = first_batch_in(dir, last).await?;
        // No checksum covers the base offset, which a power loss may have zeroed.
        let last = if last.base_offset < first.base_offset { first } else { last };
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let is_replaceable = name.starts_with(UNCOMMITTED_PREFIX);
        Ok(Sample { id, start_offset, first, last, is_replaceable })
    }

    pub fn compare(
        &self,
        kept: &BatchHeader,
        found: Option<&BatchHeader>,
        may_compact: bool,
    ) -> Finding {
        let replaces = |it: &BatchHeader| {
            it.records_count > 0
                && it.base_offset <= kept.last_offset()
                && it.partition_leader_epoch > kept.partition_leader_epoch
        };
        match self.is_replaceable && found.is_some_and(replaces) {
            true => Finding::Redundant,
            false => compare(kept, found, may_compact),
        }
    }
}

pub(super) async fn read_sample(dir: &Path) -> Result<Batches, LogError> {
    let topic = match owner_of_dir(dir).await? {
        DirOwner::Topic(topic) => TopicId(topic),
        DirOwner::Unfinished(_) => return Ok(Batches::None),
        DirOwner::Unknown => match fs::exists(dir.join(PARTITION_METADATA)).await {
            Ok(false) => return Ok(Batches::None),
            // No topic has this id, so a stray with a corrupt file stays.
            Ok(true) | Err(_) => TopicId([0; 16]),
        },
    };
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    // No partition has this index, so a stray that was renamed stays.
    let id = PartitionId { topic, index: index_of_stray(&name).unwrap_or(-1) };
    Ok(match last_batch_in(dir).await? {
        LastBatch::Found(last) => Batches::Sampled(Sample::read(dir, id, last).await?),
        LastBatch::Empty => Batches::None,
        LastBatch::Unreadable => Batches::Unreadable(id, TornCopy::default()),
    })
}

/// What is left to compare of an unreadable stray whose bytes cannot be.
pub(super) async fn read_valid_batches(dir: &Path, id: PartitionId) -> Result<Batches, LogError> {
    match last_valid_batch_in(dir).await {
        Ok(Some(last)) => Ok(Batches::Sampled(Sample::read(dir, id, last).await?)),
        Ok(None) => Ok(Batches::None),
        Err(error @ LogError::Io { .. }) => Err(error),
        Err(_) => Ok(Batches::Hidden),
    }
}

/// Compares a batch of a stray with the first committed batch that reaches its last offset.
pub(super) fn compare(
    kept: &BatchHeader,
    found: Option<&BatchHeader>,
    may_compact: bool,
) -> Finding {
    let Some(found) = found else { return Finding::Unknown };
    let identity =
        |it: &BatchHeader| (it.base_offset, it.last_offset_delta, it.producer_id, it.base_sequence);
    let is_in_place = identity(kept) == identity(found);
    if kept.records_count == 0 || (is_in_place && kept.crc == found.crc) {
        return Finding::Redundant;
    }
    // Replicas compact independently, so either batch may have been rewritten.
    let is_rewritten = |it: &BatchHeader| {
        it.records_count <= it.last_offset_delta
            || (it.attributes.has_delete_horizon() && kept.max_timestamp == found.max_timestamp)
    };
    let is_compacted = found.records_count == 0
        || found.base_offset > kept.last_offset()
        || (is_in_place && (is_rewritten(kept) || is_rewritten(found)));
    if may_compact && is_compacted { Finding::Redundant } else { Finding::Lost }
}
