//! Keeps a restore within the history of its restore point.

use remote_log::{
    GenerationName, History, Layout, ObjectStore, PointRecords, PointStore, SegmentName,
};

use crate::chain::Chain;
use crate::manifests::Manifests;
use crate::objects::{ArchiveError, block_on};
use crate::pieces::index_of;
use crate::points::Reads;

/// The remote segments and the generations that a restore may read.
pub(crate) type UploadNames = (Vec<SegmentName>, Vec<GenerationName>);

/// The uploads with a marker that have a point's records, if the point is to be read from such.
/// `names` are the entries of the partition's `dir`.
pub(crate) fn kept_uploads(
    manifests: &Manifests,
    dir: &str,
    names: &[String],
    records: &PointRecords,
) -> Result<Option<UploadNames>, ArchiveError> {
    if !names.iter().any(|it| Layout::kept_by(it).is_some()) {
        return Ok(None);
    }
    let reads = Reads(manifests);
    let mut holdings = block_on(reads.holdings(dir.to_owned()))?;
    let source = block_on(holdings.source_of(&reads, records))?;
    Ok(source.filter(|it| it.is_kept()).map(|source| match source.generation() {
        Some(name) => (Vec::new(), vec![name]),
        None => (holdings.segments(source).to_vec(), Vec::new()),
    }))
}

/// `None` if the records of `chain` are the point's own. Otherwise the offset from which they are
/// known to be later ones, or the point's end. `is_kept` says that the chain's uploads have a marker.
pub(crate) fn fork_in(
    manifests: &Manifests,
    chain: &Chain,
    records: &PointRecords,
    is_kept: bool,
) -> Result<Option<i64>, ArchiveError> {
    let end = records.offsets.end;
    if records.offsets.is_empty() {
        return Ok(None);
    }
    let is_foreign = match chain.runs.iter().find(|it| it.offsets.contains(&(end - 1))) {
        Some(last) => {
            let reads = Reads(manifests);
            if block_on(records.match_upload(&reads, &last.dir, last.name, is_kept))? {
                return Ok(None);
            }
            true
        }
        None => records.precedes_fork(),
    };
    let later = match records.history {
        Some(history) => first_after(&*manifests.store, chain, history, end)?,
        None => None,
    };
    Ok(later.or(is_foreign.then_some(end)))
}

/// The first offset before `end` whose batch was written after the last one of `history`.
pub(crate) fn first_after(
    store: &dyn ObjectStore,
    chain: &Chain,
    history: History,
    end: i64,
) -> Result<Option<i64>, ArchiveError> {
    let mut first = None;
    for run in chain.runs.iter().rev().filter(|it| it.offsets.start < end) {
        if run.name.leader_epoch <= history.epoch_max {
            break;
        }
        let index = index_of(store, run)?;
        let later = index.epochs.iter().find(|(epoch, _)| *epoch > history.epoch_max);
        match later.map(|(_, start)| run.offsets.start.max(*start)) {
            Some(start) if start < run.offsets.end.min(end) => first = Some(start),
            _ => break,
        }
    }
    Ok(first)
}
