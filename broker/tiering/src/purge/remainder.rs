//! What a purge cannot erase of a partition, and the remedy for each case. Pure.

use std::ops::Range;

use record::BatchError;

/// The messages follow the partition's name in the error of the command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Remainder {
    #[error(
        "its backup is off, so no new copy can replace the old one; set millrace.backup.interval.ms on \
         the topic, or delete its uploads with remote.log.delete.on.disable=true"
    )]
    BackupOff,
    #[error(
        "its uploads are stopped, so remote segments cannot replace its old backup; set \
         remote.log.copy.disable=false on the topic"
    )]
    CopyDisabled,
    #[error(
        "its backup stays, because it has the offsets {first} to {last}, which no replica can read; put \
         an intact copy of the segment back, or restore the topic under another name with `millrace \
         restore --suffix` and delete this one"
    )]
    Unreadable { first: i64, last: i64 },
    #[error(
        "the upload {dir} may have deleted records, and cannot be copied because it is corrupt or \
         incomplete; put its objects back, or give up its present records too with `millrace topic \
         trim {topic} --partition {index} --before {end}`"
    )]
    Corrupt { dir: String, topic: String, index: i32, end: i64 },
    #[error(
        "deleted records share a batch with present ones, and cannot be removed from it ({cause}); give \
         up the present records of that batch too with `millrace topic trim {topic} --partition \
         {index} --before {end}`"
    )]
    WholeBatch { cause: BatchError, topic: String, index: i32, end: i64 },
    #[error(
        "its first remote segment has deleted records, and can be replaced only from format version 15 \
         on; finish the upgrade"
    )]
    OldFormat,
    #[error(
        "deleted records may be in {count} upload(s) with records that this cluster may lack, such as \
         {dir}; restore the unknown records that you need before you clean the store, and list them \
         with `millrace store clean --topic {topic} --dry-run`"
    )]
    Unknown { count: usize, dir: String, topic: String },
    #[error(
        "deleted records may be in {count} unknown upload(s), such as {dir}; keep them, because they \
         may have the last copy of offsets that the partition's own uploads lack, and first repair \
         what `millrace cluster health` reports"
    )]
    UnknownAndNeeded { count: usize, dir: String },
}

impl Remainder {
    /// For a partition that keeps an old generation because it uploads nothing.
    pub fn without_uploads(is_tiered: bool) -> Remainder {
        if is_tiered { Remainder::CopyDisabled } else { Remainder::BackupOff }
    }

    pub fn unreadable(offsets: Range<i64>) -> Remainder {
        Remainder::Unreadable { first: offsets.start, last: offsets.end - 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_names_the_config_that_has_stopped_the_uploads() {
        let [backed_up, tiered] =
            [false, true].map(|it| Remainder::without_uploads(it).to_string());
        assert!(backed_up.contains(config::BACKUP_KEY), "{backed_up}");
        assert!(tiered.contains("remote.log.copy.disable=false"), "{tiered}");
        assert!(!tiered.contains(config::BACKUP_KEY), "{tiered}");
    }
}
