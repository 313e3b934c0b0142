//! Keeps a restore within the history of its restore point.

use remote_log::{
    GenerationName, History, InventoryName, Layout, ObjectStore, PointRecords, PointStore,
    SegmentName,
};

use crate::chain::Chain;
use crate::manifests::Manifests;
use crate::objects::{ArchiveError, block_on};
use crate::pieces::index_of;
use crate::points::Reads;

/// The uploads from which a restore point is read.
#[derive(Default)]
pub(crate) struct PointUploads {
    /// The remote segments and the generations of an abandoned history; `None` for the present one.
    pub abandoned: Option<(Vec<SegmentName>, Vec<GenerationName>)>,
    pub is_same_era: bool,
}

impl PointUploads {
    /// Chooses as the list of points does. If no history has all of the point's records, its own era
    /// may have some. `names` are the entries of the partition's `dir`.
    pub fn choose(
        manifests: &Manifests,
        dir: &str,
        names: &[String],
        records: &PointRecords,
    ) -> Result<PointUploads, ArchiveError> {
        let is_taken_over = names.iter().any(|it| Layout::keeps_unlisted(it));
        let is_same_era = records.shares_era_with(None) && !is_taken_over;
        let present = PointUploads { abandoned: None, is_same_era };
        if !names.iter().any(|it| InventoryName::parse(it).is_some()) {
            return Ok(present);
        }

        let reads = Reads(manifests);
        let mut holdings = block_on(reads.holdings(dir.to_owned()))?;
        let view = match block_on(holdings.view_of(&reads, records))? {
            Some(view) => view,
            None => block_on(holdings.era_of(&reads, records))?,
        };
        if view.inventory.is_none() {
            return Ok(present);
        }
        let is_same_era = records.shares_era_with(view.inventory);
        Ok(PointUploads { abandoned: Some(view.names()), is_same_era })
    }
}

/// `None` if the records of `chain` are the point's own. Otherwise the offset from which they are
/// known to be later ones, or the point's end.
pub(crate) fn fork_in(
    manifests: &Manifests,
    chain: &Chain,
    records: &PointRecords,
    is_same_era: bool,
) -> Result<Option<i64>, ArchiveError> {
    let end = records.offsets.end;
    if records.offsets.is_empty() {
        return Ok(None);
    }
    let is_foreign = match chain.runs.iter().find(|it| it.offsets.contains(&(end - 1))) {
        Some(last) => {
            let reads = Reads(manifests);
            if block_on(records.match_upload(&reads, &last.dir, last.name, is_same_era))? {
                return Ok(None);
            }
            true
        }
        None => records.is_cut_back || !is_same_era,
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
