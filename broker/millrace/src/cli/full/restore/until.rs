//! `--until`: a restore point, or a cut by timestamp with the report of what it leaves out.

use remote_archive::{Archive, ArchiveError, ArchivedPartition, LeftOut, PointInTime};
use remote_log::CatalogTopic;

use super::selection::Selection;
use super::source::is_uploaded;

/// Selects the state of that time, and says which kind of time it is.
pub(super) fn go_back(archive: &mut Archive, selection: &Selection) -> Result<(), ArchiveError> {
    let Some(until_ms) = selection.until else { return Ok(()) };
    // The restore points say nothing about another history.
    if !selection.unknown_segments {
        archive.go_back(until_ms)?;
    }
    let kind = if archive.is_at_point() { "the restore point" } else { "the timestamp" };
    cli::note(&format!("partitions end at {kind} {}", cli::show_time(until_ms)));
    Ok(())
}

/// Ends the partitions of a restore, and collects the warnings.
pub(super) struct Cut {
    until_ms: i64,
    point: PointInTime,
    warnings: Vec<String>,
}

impl Cut {
    pub fn new(until_ms: i64) -> Cut {
        Cut { until_ms, point: PointInTime::new(until_ms), warnings: Vec::new() }
    }

    pub fn apply(
        &mut self,
        archive: &Archive,
        topic: &CatalogTopic,
        partitions: &mut [ArchivedPartition],
    ) -> Result<(), ArchiveError> {
        let (name, mut short) = (&topic.name, 0);
        let is_reported = !archive.is_at_point() && is_uploaded(&archive.catalog, topic);
        for (index, partition) in partitions.iter_mut().enumerate() {
            // The cut forgets these offsets. A later record before them proves nothing: producers choose
            // timestamps, so a commit that is in time may follow it.
            let lacks_newest = partition.missing.iter().any(|it| it.start >= partition.end_offset);
            short += usize::from(lacks_newest);
            let left_out = self.point.cut(archive, partition)?;
            for offsets in partition.expired.iter().filter(|_| is_reported) {
                let (first, last) = (offsets.start, offsets.end - 1);
                self.warnings.push(format!(
                    "{name}-{index}: offsets {first} to {last} were deleted, and the store no longer has them"
                ));
            }
            if let Some(LeftOut { offsets, records, in_time }) = left_out {
                let (first, last) = (offsets.start, offsets.end - 1);
                self.warnings.push(format!(
                    "{name}-{index}: offsets {first} to {last} are left out: {records} record(s), of \
                     which {in_time} have a timestamp at or before --until"
                ));
            }
        }
        if short > 0 && is_reported {
            self.warnings.push(format!(
                "{name}: the uploads of {short} partition(s) may end before --until; a transaction that \
                 committed after their end may be restored in other partitions only"
            ));
        }
        Ok(())
    }

    /// Adds the warnings, once all topics are cut.
    pub fn finish(self, archive: &Archive, warnings: &mut Vec<String>) -> PointInTime {
        // The time may be that of a restore point which has been thinned out since it was listed.
        if !archive.is_at_point() {
            warnings.extend(nearest_points(archive, self.until_ms));
        }
        warnings.extend(self.warnings);
        let count = self.point.torn_producers();
        if count > 0 {
            warnings.push(format!(
                "the last transactions of {count} producer(s) committed in time, but follow a record \
                 with a later timestamp; they are aborted in every partition"
            ));
        }
        if matches!(archive.settings(), Ok(None)) {
            warnings.push(
                "the cluster had not finalized format version 9, so a transaction that committed \
                 around --until may be restored in some partitions only"
                    .to_owned(),
            );
        }
        self.point
    }
}

fn nearest_points(archive: &Archive, until_ms: i64) -> Option<String> {
    let names = archive.manifests.all_names();
    let times = || names.iter().map(|it| it.time_ms);
    let before = times().filter(|it| *it < until_ms).max();
    let after = times().filter(|it| *it > until_ms).min();
    let options =
        before.into_iter().chain(after).map(|ms| format!("--until {}", cli::show_time(ms)));
    let options = Vec::from_iter(options).join(" or ");
    let line = format!(
        "{} is not a restore point, so the records' timestamps decide; to restore one of the nearest \
         points exactly, pass {options}",
        cli::show_time(until_ms)
    );
    (!options.is_empty()).then_some(line)
}
