//! Conditional appends to `_schemas`, by which the schema registries of all nodes agree on ids.
//!
//! Producers send a base offset of 0, and anything else is invalid. On this one topic, a base offset
//! of N + 1 means "append only if the log ends at N" (`registry_log::conditional_batch`). The check
//! runs only for a batch that validation has rejected, so other appends do not pay for it.

use crate::append::AppendPart;
use crate::append_error::AppendError;
use crate::shard::{Partition, ReplicaShard};

/// The part as an ordinary one, if its condition holds. It must be placed without an await.
pub(crate) fn check_condition(
    shard: &ReplicaShard,
    partition: &Partition,
    part: &AppendPart,
    base_offset: i64,
) -> Result<AppendPart, AppendError> {
    let image = shard.image();
    if image.topic_by_id(partition.id.topic).is_none_or(|it| *it.name != *registry_log::TOPIC) {
        return Err(record::BatchRejection::BaseOffset { base_offset }.into());
    }
    // Uncommitted batches count: if they are lost, so is every batch after them.
    let log_end_offset = partition.state.borrow().log_end_offset();
    if base_offset != log_end_offset + 1 {
        return Err(AppendError::ConditionFailed { log_end_offset });
    }
    let mut records = part.records.to_vec();
    // The checksum does not cover the base offset.
    records[record::layout::BASE_OFFSET..][..size_of::<i64>()].fill(0);
    Ok(AppendPart { records: records.into(), ..part.clone() })
}
