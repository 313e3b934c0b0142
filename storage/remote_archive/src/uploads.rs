//! Examines the uploads of one partition, and rebuilds the indexes that it needs and lacks.
//!
//! An upload that was never committed is as good as any other: it holds committed records. So is
//! the beginning of an interrupted one, which cannot be told from one whose index object is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use remote_log::{
    Aborted, BackupNote, IndexRebuild, ObjectStore, Outcomes, Part, SegmentIndex, SegmentName,
    StoreError, part_numbers, read_repeatedly,
};
use runtime::Mutant;

use crate::chain::{Chain, Run};
use crate::objects::{ArchiveError, block_on, get_all, list, wait};
use crate::pieces::{Piece, Pieces};

/// The size of the blocks of a rebuilt index.
const BLOCK_BYTES: usize = 1 << 20;

/// The sizes of objects, by key.
pub(crate) type Sizes = BTreeMap<String, u64>;

/// What the bucket holds of a partition.
#[derive(Clone)]
pub(crate) struct Uploads {
    pub start_offset: i64,
    pub chain: Chain,
    /// The transactions whose batches are in the chain and whose markers may be lost from it.
    pub undecided: Vec<Aborted>,
    /// The approximate size of the chain.
    pub bytes: u64,
    /// The largest timestamp in its first block.
    pub first_timestamp_ms: Option<i64>,
}

/// What is kept of an index, so that memory does not grow with the blocks of a partition.
struct Summary {
    bytes: u64,
    first_timestamp_ms: Option<i64>,
    undecided: Vec<Aborted>,
}

impl Summary {
    fn of(index: &SegmentIndex) -> Summary {
        Summary {
            bytes: index.blocks.iter().map(|it| u64::from(it.bytes)).sum(),
            first_timestamp_ms: index
                .blocks
                .iter()
                .find(|it| !it.is_lost())
                .map(|it| it.max_timestamp),
            undecided: index.aborted.iter().copied().filter(Aborted::is_undecided).collect(),
        }
    }
}

impl Uploads {
    /// Examines the uploads `names` in `dir`, from the reported log start offset on. With the `sizes`
    /// of their objects, a missing part shows before it is read.
    pub fn examine(
        store: &dyn ObjectStore,
        dir: &str,
        names: &[SegmentName],
        log_start: i64,
        sizes: Option<&Sizes>,
    ) -> Result<Uploads, ArchiveError> {
        let bases = || names.iter().map(|name| name.base_offset.max(log_start));
        let mut uploaded = bases().min().unwrap_or(log_start)..bases().max().unwrap_or(log_start);
        let (mut runs, mut unindexed, mut summaries) = (Vec::new(), Vec::new(), BTreeMap::new());
        let (overlapping, shared_dir) = (overlapping(names), Arc::from(dir));
        let keys: Vec<_> = names.iter().map(|name| name.index_key(dir)).collect();
        for ((&name, key), read) in names.iter().zip(&keys).zip(get_all(store, &keys)) {
            let index = read.decode(|bytes| {
                Ok((SegmentIndex::decode(&bytes, name)?, BackupNote::decode(&bytes, name).ok()))
            });
            if !matches!(index, Err(ArchiveError::Store { source: StoreError::NotFound, .. })) {
                uploaded.end = uploaded.end.max(name.end_offset);
            }
            match index {
                Ok((mut index, note)) => {
                    // An upload may have finished since that listing.
                    if let Some(sizes) = sizes.filter(|it| it.contains_key(key)) {
                        lose_deleted_parts(dir, &mut index, sizes);
                    } else if overlapping.contains(&name) {
                        lose_deleted_parts(dir, &mut index, &sizes_below(store, &name.dir(dir))?);
                    }
                    let compacted_end = note.map(|it| it.compacted_end);
                    let own = Run::all_of(&shared_dir, &index, None).into_iter();
                    runs.extend(own.map(|run| Run { compacted_end, ..run }));
                    summaries.insert(name, Summary::of(&index));
                }
                Err(error) if error.is_data_loss() => unindexed.push(name),
                Err(error) => return Err(error),
            }
        }
        let indexed = Chain::of(runs.clone(), uploaded.clone());
        unindexed.retain(|name| indexed.lacks_any(name.base_offset..name.end_offset));
        for name in unindexed.into_iter().filter(|_| !Mutant::RestoreSkipsMissingIndex.is_on()) {
            let index = Arc::new(rebuild(store, dir, name)?);
            runs.extend(Run::all_of(&shared_dir, &index, Some(&index)));
            summaries.insert(name, Summary::of(&index));
        }
        let mut chain = Chain::of(runs, uploaded.clone());
        let undecided = decide(store, &mut chain, &summaries)?;
        let mut used: Vec<_> = chain.runs.iter().map(|run| run.name).collect();
        used.dedup();
        Ok(Uploads {
            start_offset: uploaded.start,
            undecided,
            bytes: used.iter().map(|name| summaries[name].bytes).sum(),
            first_timestamp_ms: used.first().and_then(|name| summaries[name].first_timestamp_ms),
            chain,
        })
    }
}

/// The uploads that share offsets with another.
fn overlapping(names: &[SegmentName]) -> BTreeSet<SegmentName> {
    let (mut found, mut furthest) = (BTreeSet::new(), None::<SegmentName>);
    for name in BTreeSet::from_iter(names.iter().copied()) {
        if let Some(earlier) = furthest.filter(|it| it.end_offset > name.base_offset) {
            found.extend([earlier, name]);
        }
        furthest = furthest.filter(|it| it.end_offset > name.end_offset).or(Some(name));
    }
    found
}

/// Keeps an orphan that was being deleted, or an upload with a missing or truncated part, from taking
/// the place of a whole one.
fn lose_deleted_parts(dir: &str, index: &mut SegmentIndex, sizes: &Sizes) {
    for block in &mut index.blocks {
        let size = sizes.get(&index.name.part_key(dir, block.part));
        if size.is_none_or(|it| *it < block.range().end) {
            block.bytes = 0;
        }
    }
}

pub(crate) fn sizes_below(store: &dyn ObjectStore, dir: &str) -> Result<Sizes, ArchiveError> {
    let objects = wait(dir, store.list_objects(dir))?.into_iter();
    Ok(objects.map(|(key, bytes)| (format!("{dir}/{key}"), bytes)).collect())
}

/// The index according to the segment's own parts. Transactions that go on are undecided.
///
/// A response that is corrupted in transit must not make a whole upload pass for an interrupted one.
fn rebuild(
    store: &dyn ObjectStore,
    dir: &str,
    name: SegmentName,
) -> Result<SegmentIndex, ArchiveError> {
    let key = name.dir(dir);
    // Listed once, because an upload in progress grows.
    let numbers = part_numbers(&list(store, &key)?);

    let read = async || index_of_parts(store, dir, name, &numbers).await;
    let index = block_on(read_repeatedly(&key, read));
    index.map_err(|source| ArchiveError::Store { key, source })
}

async fn index_of_parts(
    store: &dyn ObjectStore,
    dir: &str,
    name: SegmentName,
    numbers: &[u32],
) -> Result<SegmentIndex, StoreError> {
    let mut rebuild = IndexRebuild::new(name, BLOCK_BYTES);
    let mut outcomes = Outcomes::until(name.end_offset);
    for &number in numbers {
        let bytes = match store.get(&name.part_key(dir, number), None).await {
            // A running cluster deletes an interrupted upload once it has replaced it.
            Err(StoreError::NotFound) => {
                return Err(StoreError::Failed("it is being deleted; try again".to_owned()));
            }
            read => read?,
        };
        let mut part = Part::new(number, bytes);
        while rebuild.step(&mut part, &mut outcomes) {}
    }

    let index = rebuild.finish(&mut outcomes);
    Ok(SegmentIndex { aborted: outcomes.finish(), ..index })
}

/// Looks in the chain for the markers that rebuilt segments lack. Returns the transactions that
/// remain undecided, except those that are open at the end, which the promotion aborts.
fn decide(
    store: &dyn ObjectStore,
    chain: &mut Chain,
    summaries: &BTreeMap<SegmentName, Summary>,
) -> Result<Vec<Aborted>, ArchiveError> {
    let mut undecided = Vec::new();
    for nth in 0..chain.runs.len() {
        let Run { name, offsets, rebuilt, .. } = chain.runs[nth].clone();
        let mut own = summaries[&name].undecided.clone();
        if let Some(index) = rebuilt.filter(|_| !own.is_empty()) {
            let aborted = scan(Pieces::new(store, chain, offsets.start), offsets.clone())?;
            own = aborted.iter().copied().filter(Aborted::is_undecided).collect();
            chain.runs[nth].rebuilt = Some(Arc::new(SegmentIndex { aborted, ..(*index).clone() }));
        }
        own.retain(|it| it.first_offset < offsets.end && it.last_offset > offsets.start);
        undecided.extend(own.into_iter().filter(|it| it.last_offset < chain.end_offset));
    }
    Ok(undecided)
}

/// The transactions with a batch at `offsets` that are not known to be committed.
fn scan(mut pieces: Pieces<'_>, offsets: Range<i64>) -> Result<Vec<Aborted>, ArchiveError> {
    let mut outcomes = Outcomes::until(offsets.end);
    while !outcomes.is_settled_at(pieces.offset()) {
        match pieces.next_piece()? {
            Some(Piece::Batch(batch)) => outcomes.apply(&batch.header, &batch.bytes),
            Some(Piece::Lost { offsets, .. }) => outcomes.lose(offsets.start),
            None => break,
        }
    }
    Ok(outcomes.finish())
}
