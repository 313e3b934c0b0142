//! Conditional appends to `_schemas`, by which the schema registries of all nodes agree on ids.
//!
//! Producers send a base offset of 0, and anything else is invalid. On this one topic, a base offset
//! of N + 1 means "append only if the log ends at N" (`registry_log::conditional_batch`). The check
//! runs only for a batch that validation has rejected, so other appends do not pay for it.

use metadata::Image;
use replica::{AppendError, Partition};

/// Whether the log ends where a batch with this base offset expects.
pub(crate) fn check_condition(
    image: &Image,
    partition: &Partition,
    base_offset: i64,
) -> Result<(), AppendError> {
    if image.topic_by_id(partition.id.topic).is_none_or(|it| *it.name != *registry_log::TOPIC) {
        return Err(record::BatchRejection::BaseOffset { base_offset }.into());
    }
    // Uncommitted batches count: if they are lost, so is every batch after them.
    let log_end_offset = partition.state().log_end_offset();
    if base_offset != log_end_offset + 1 {
        return Err(AppendError::ConditionFailed { log_end_offset });
    }
    Ok(())
}
