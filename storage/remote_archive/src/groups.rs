//! Chooses group offsets that are no newer than the restored records.
//!
//! Nothing records which topics a group writes to, so every restored topic counts as the output of
//! every group. The offsets of a manifest are safe if the restore has all of that manifest's records.

use std::collections::{BTreeMap, BTreeSet};

use record::EndTxnMarker;
use remote_log::{CatalogOffset, Manifest, ManifestPartition, TopicId};

use crate::archive::Archive;
use crate::forks::first_after;
use crate::objects::ArchiveError;
use crate::partition::ArchivedPartition;
use crate::pieces::Piece;
use crate::point_in_time::PointInTime;

/// The partitions of each topic that is restored, after any cut.
pub type RestoredTopics<'a> = BTreeMap<TopicId, &'a [ArchivedPartition]>;

/// Committed offsets by group, topic and partition.
type Offsets = BTreeMap<(String, TopicId, i32), CatalogOffset>;

/// Where a group may continue in one partition.
#[derive(Clone, Debug)]
pub struct RestoredOffset {
    /// The last offset that it committed in time, which may be after the restored records.
    pub latest: CatalogOffset,
    /// The group skips no restored input from here. At most `latest`, and at most the restored end.
    pub safe: CatalogOffset,
    /// Records that it consumed after the restore point are deleted, so it cannot repeat that work.
    pub lacks_input: bool,
}

/// The groups of a restore.
#[derive(Debug, Default)]
pub struct RestoredGroups {
    /// The time of the manifest that has the safe offsets. Without one, they are the log start offsets.
    pub point_ms: Option<i64>,
    /// By group, and then by topic.
    pub offsets: BTreeMap<String, Vec<RestoredOffset>>,
}

impl RestoredGroups {
    /// The offsets in `topics`, which were cut at `until`.
    pub fn choose(
        archive: &Archive,
        topics: &RestoredTopics<'_>,
        until: Option<&PointInTime>,
    ) -> Result<RestoredGroups, ArchiveError> {
        let (newest, mut groups) = (archive.newest_groups()?, RestoredGroups::default());
        let (mut in_time, mut safe) = (None, Offsets::new());
        let mut point = None;
        let names = archive.manifests.names.iter().rev();
        for &name in names.filter(|it| until.is_none_or(|until| until.includes(it.time_ms))) {
            let skip = |error| archive.skip("a restore point".to_owned(), error).map(|()| None);
            let Some(manifest) = archive.manifests.read(name).or_else(skip)? else { continue };
            in_time.get_or_insert_with(|| offsets(&manifest));
            let is_torn = until.is_some_and(|until| until.tears_by(name.time_ms));
            if !is_torn && is_restored(archive, &manifest, &newest, topics)? {
                (groups.point_ms, safe) = (Some(name.time_ms), offsets(&manifest));
                point = Some(manifest);
                break;
            }
        }
        let last = offsets(&newest);
        let in_time = match archive.manifests.newest {
            Some(_) => in_time.unwrap_or_default(),
            None => last.clone(),
        };
        for key @ (group, topic, index) in BTreeSet::from_iter(last.keys().chain(in_time.keys())) {
            let Some(partition) = topics.get(topic).and_then(|it| it.get(*index as usize)) else {
                continue;
            };
            // Without a valid offset, `auto.offset.reset` could move the group to the end.
            let first = partition.start_offset.min(last.get(key).map_or(i64::MAX, |it| it.offset));
            let valid_in = |offsets: &Offsets| {
                let start = CatalogOffset {
                    topic: *topic,
                    index: *index,
                    offset: first,
                    metadata: String::new(),
                };
                offsets.get(key).filter(|it| it.offset >= first).cloned().unwrap_or(start)
            };
            let then = point.as_ref().and_then(|it| it.partition(*topic, *index));
            let needed = safe.get(key).map(|it| it.offset).max(then.map(|it| it.start_offset));
            let lacks_input = needed.unwrap_or(0) < first;
            let latest = valid_in(&in_time);
            let mut safe = std::cmp::min_by_key(latest.clone(), valid_in(&safe), |it| it.offset);
            safe.offset = safe.offset.min(partition.end_offset);
            groups.offsets.entry(group.clone()).or_default().push(RestoredOffset {
                latest,
                safe,
                lacks_input,
            });
        }
        Ok(groups)
    }
}

fn offsets(manifest: &Manifest) -> Offsets {
    manifest
        .all_offsets()
        .map(|(group, it)| ((group.to_owned(), it.topic, it.index), it.clone()))
        .collect()
}

/// Whether the restore has all that the uploaded ones of `topics` had at `manifest`.
fn is_restored(
    archive: &Archive,
    manifest: &Manifest,
    newest: &Manifest,
    topics: &RestoredTopics<'_>,
) -> Result<bool, ArchiveError> {
    // The entries of a deleted topic are older than those of the topics that outlived it.
    let present = topics.keys().filter(|id| manifest.partitions.contains_key(*id));
    let deletions = present.map(|id| manifest.deleted.get(id).map(|it| it.deleted_ms));
    if BTreeSet::from_iter(deletions).len() > 1 {
        return Ok(false);
    }
    let pairs = Vec::from_iter(manifest.all_partitions().filter_map(|(topic, index, then)| {
        let restored = topics.get(&topic)?.get(index as usize)?;
        newest.partition(topic, index)?.is_uploaded.then_some((then, restored))
    }));
    if !pairs.iter().all(|(then, restored)| then.is_reached_by(restored.end_offset)) {
        return Ok(false);
    }
    for (then, restored) in &pairs {
        // Later records have taken the offsets of the manifest's own.
        if let Some(history) = then.history
            && first_after(&*archive.store, &restored.chain, history, then.end_offset)?.is_some()
        {
            return Ok(false);
        }
    }
    for (then, restored) in pairs.into_iter().filter(|(it, _)| it.stable_offset < it.end_offset) {
        if restored.decided != Some(*then) && !has_markers(archive, then, restored)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether the store has the markers of the transactions that were open `then`. Such a transaction
/// may have been committed already, with its marker in `__consumer_offsets` ahead of this one.
///
/// A marker after a cut counts too: its transaction is either torn, or was decided after the manifest.
fn has_markers(
    archive: &Archive,
    then: &ManifestPartition,
    partition: &ArchivedPartition,
) -> Result<bool, ArchiveError> {
    let mut pieces = archive.pieces(partition, then.stable_offset.max(partition.start_offset));
    let mut open = BTreeSet::new();
    while pieces.offset() < then.end_offset || !open.is_empty() {
        let Some(Piece::Batch(batch)) = pieces.next_piece()? else { return Ok(false) };
        if EndTxnMarker::of(&batch.bytes).is_some() {
            open.remove(&batch.header.producer_id);
        } else if batch.is_transactional_data() && batch.header.base_offset < then.end_offset {
            open.insert(batch.header.producer_id);
        }
    }
    Ok(true)
}
