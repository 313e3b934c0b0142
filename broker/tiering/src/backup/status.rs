//! What a restore would lack of a partition, according to its leader. `millrace backup`, health and
//! the deletion of a topic all rely on it.

use std::ops::Range;

use replica::Partition;
use runtime::time::wall_clock_ms;

use super::policy::{Destination, Policy};
use crate::schedule::Mark;
use crate::scheduler::Scheduler;

/// What a restore would get of a partition.
#[derive(Clone, Debug)]
pub struct BackupStatus {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub index: i32,
    /// Where its records are uploaded.
    pub destination: Destination,
    /// The offset at which the next upload begins; `None` until the leader has read the store.
    pub upload_end: Option<i64>,
    /// The offsets before that which the store lacks and no upload can supply, in order.
    pub lost: Vec<Range<i64>>,
    /// Its cleanup policy permits DeleteRecords.
    pub may_trim: bool,
    /// The last stable offset.
    pub stable_end: i64,
    /// The high watermark.
    pub end: i64,
    /// The age of the oldest record that a restore would lack, or 0; `None` if that is unknown.
    pub age_ms: Option<i64>,
}

impl BackupStatus {
    /// The status of a partition that the scheduler's shard leads.
    pub(crate) fn of(scheduler: &Scheduler, partition: &Partition, topic: &str) -> BackupStatus {
        let (id, state, image) = (partition.id, partition.state(), scheduler.images.current());
        let (policy, mark) = (Policy::of(&state, &image), Mark::of(partition, &image));
        let start = state.earliest_offset();
        let (upload_end, age_ms, omissions) = match policy.destination {
            // A topic whose uploads are stopped still has its remote segments.
            Destination::None => (state.cold_end().max(Some(start)), None, Vec::new()),
            Destination::Tier | Destination::Backup => {
                let observed = scheduler.schedule.backup(id, mark.leader_epoch, |it| {
                    let age_ms = it.observe(&state, policy, mark, wall_clock_ms());
                    let end = it.uploaded_end(&state, policy, mark);
                    let end = end.filter(|_| !it.omissions.are_unknown());
                    (end, end.map(|_| age_ms), it.restored_omissions(&state, policy))
                });
                observed.unwrap_or_default()
            }
        };
        // Repaired records are about to be uploaded again.
        let repaired = omissions.iter().filter(|it| it.is_repaired);
        let upload_end = upload_end
            .map(|end| repaired.map(|it| it.offsets.start.max(start)).fold(end, i64::min));
        // Not part of the progress, where they would make an upload due that cannot succeed.
        let missing = scheduler.findings.missing(id).into_iter();
        let lost = omissions.into_iter().map(|it| it.offsets);
        let lost = lost.chain(missing.map(|it| it.base_offset..it.end_offset));
        let lost = union_within(lost.collect(), start..upload_end.unwrap_or(start));
        let cleanup = state.config().cleanup_policy;
        BackupStatus {
            topic: topic.to_owned(),
            index: id.index,
            destination: policy.destination,
            upload_end,
            age_ms: age_ms.filter(|_| lost.is_empty()),
            lost,
            may_trim: cleanup.delete || !cleanup.compact,
            stable_end: state.last_stable_offset(),
            end: state.high_watermark(),
        }
    }

    /// The number of offsets in `lost`.
    pub fn lost_offsets(&self) -> i64 {
        self.lost.iter().map(|it| it.end - it.start).sum()
    }
}

/// The parts of `ranges` within `bounds`, in order and without overlaps.
fn union_within(mut ranges: Vec<Range<i64>>, bounds: Range<i64>) -> Vec<Range<i64>> {
    ranges.sort_unstable_by_key(|it| it.start);
    let mut covered = bounds.start;
    let clip = |it: Range<i64>| {
        let clipped = it.start.max(covered)..it.end.min(bounds.end);
        covered = covered.max(it.end);
        (!clipped.is_empty()).then_some(clipped)
    };
    ranges.into_iter().filter_map(clip).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_offset_counts_twice_or_after_it_has_expired() {
        let ranges = vec![20..30, 0..3, 4..8, 4..8, 6..10, 40..50];
        assert_eq!(union_within(ranges, 5..25), [5..8, 8..10, 20..25]);
    }
}
