//! Reads what one cluster has left in a bucket. Never writes.
//!
//! The catalogs give the topics, offsets and groups. The segments come from a listing, because the
//! catalogs may be older than the last uploads. An upload that was completed and never committed
//! is as good as any other: it holds committed records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use remote_log::{
    CatalogGroup, CatalogTopic, CorruptObject, GroupCatalog, Layout, ObjectStore, OffsetCatalog,
    SegmentIndex, SegmentName, StoreError, TopicCatalog, TopicId, decode_object,
};

use crate::partition_reader::PartitionReader;
use crate::side_store::SideStore;

const CLUSTER_PREFIX: &str = "cluster-";
/// Small objects that are requested at a time.
const READS_MAX: usize = 16;

type ReportedOffsets = BTreeMap<(TopicId, i32), Range<i64>>;

/// Why a bucket cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// A request failed.
    #[error("cannot read {key} in the object store: {source}")]
    Store {
        /// The object or directory.
        key: String,
        /// The store's error.
        source: StoreError,
    },
    /// An object is corrupt.
    #[error("the object {key} is corrupt: {source}")]
    Corrupt {
        /// The object.
        key: String,
        /// What is wrong with it.
        source: CorruptObject,
    },
}

impl ArchiveError {
    /// Whether an object is corrupt or missing, so that a retry does not help.
    pub fn is_data_loss(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Store { source: StoreError::NotFound, .. })
    }
}

/// The objects of one cluster.
pub struct Archive {
    pub(crate) store: Arc<SideStore>,
    directory: String,
    /// What was skipped and not yet reported; `None` if nothing may be skipped.
    skipped: Option<Mutex<Vec<String>>>,
    /// The cluster's topics and configs.
    pub catalog: TopicCatalog,
}

/// What the bucket has of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchivedPartition {
    /// The topic and index, for messages.
    pub(crate) name: String,
    /// The partition's directory.
    pub(crate) dir: String,
    /// The uploads to read, each with the offsets to take from it.
    pub(crate) segments: Vec<(SegmentName, Range<i64>)>,
    /// The first offset that the bucket has, or the log start offset if it has none.
    pub start_offset: i64,
    /// The offset after the last uploaded record.
    pub end_offset: i64,
    /// The ranges that the partition held at its last report and that the bucket lacks.
    pub missing: Vec<Range<i64>>,
    /// The approximate size of the uploaded records.
    pub bytes: u64,
    /// The largest timestamp in the first block.
    pub first_timestamp_ms: Option<i64>,
}

/// A complete upload.
struct Upload {
    name: SegmentName,
    bytes: u64,
    first_timestamp_ms: Option<i64>,
}

impl Archive {
    /// The directories of the clusters that have used the bucket.
    pub fn clusters(store: &SideStore) -> Result<Vec<String>, ArchiveError> {
        let mut names = list(store, "")?;
        names.retain(|name| name.starts_with(CLUSTER_PREFIX));
        Ok(names)
    }

    /// Opens one of [`Archive::clusters`].
    pub fn open(store: Arc<SideStore>, directory: &str) -> Result<Archive, ArchiveError> {
        let key = Layout(directory).topic_catalog();
        let catalog = decode(&key, store.wait(store.get(&key, None)), decode_object)?;
        Ok(Archive { store, directory: directory.to_owned(), skipped: None, catalog })
    }

    /// Skips corrupt and missing objects from now on.
    pub fn allow_data_loss(&mut self) {
        self.skipped = Some(Mutex::default());
    }

    /// One line for each thing that was skipped since the last call.
    pub fn take_skipped(&self) -> Vec<String> {
        let lines =
            self.skipped.as_ref().map(|it| it.lock().unwrap_or_else(PoisonError::into_inner));
        lines.map(|mut lines| std::mem::take(&mut *lines)).unwrap_or_default()
    }

    /// Notes that `what` is lost, or returns the error if it may not be skipped.
    pub(crate) fn skip(&self, what: &str, error: ArchiveError) -> Result<(), ArchiveError> {
        let Some(lines) = self.skipped.as_ref().filter(|_| error.is_data_loss()) else {
            return Err(error);
        };
        lines
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(format!("skipped {what}: {error}"));
        Ok(())
    }

    /// The cluster's directory in the bucket.
    pub fn directory(&self) -> &str {
        &self.directory
    }

    /// Reads a partition from the batch that holds `offset`.
    pub fn read<'a>(
        &'a self,
        partition: &'a ArchivedPartition,
        offset: i64,
    ) -> PartitionReader<'a> {
        PartitionReader::new(self, partition, offset)
    }

    /// The groups with their committed offsets.
    pub fn groups(&self) -> Result<Vec<CatalogGroup>, ArchiveError> {
        let dir = Layout(&self.directory).group_catalogs();
        let catalogs = self.read_all(&dir, decode_object::<GroupCatalog>)?;
        Ok(catalogs.into_iter().flat_map(|catalog| catalog.groups).collect())
    }

    /// The last reported range of each partition that has ever held records, and the time of the
    /// latest report.
    pub fn offsets(&self) -> Result<(ReportedOffsets, i64), ArchiveError> {
        let dir = Layout(&self.directory).offset_catalogs();
        let (mut ranges, mut written_ms) = (BTreeMap::new(), 0);
        for catalog in self.read_all(&dir, decode_object::<OffsetCatalog>)? {
            written_ms = catalog.written_ms.max(written_ms);
            for it in catalog.partitions {
                let range = ranges.entry((it.topic, it.index)).or_insert(0..0);
                *range = it.start_offset.max(range.start)..it.end_offset.max(range.end);
            }
        }
        Ok((ranges, written_ms))
    }

    /// The partitions of a topic, given the result of [`Archive::offsets`].
    pub fn partitions(
        &self,
        topic: &CatalogTopic,
        offsets: &ReportedOffsets,
    ) -> Result<Vec<ArchivedPartition>, ArchiveError> {
        let (topic_name, count, topic) = (&topic.name, topic.partitions, topic.id);
        let layout = Layout(&self.directory);
        let present = list(&self.store, &layout.topic(topic))?;
        let has_dir: BTreeSet<i32> = present.iter().filter_map(|name| name.parse().ok()).collect();
        let partition = |index| {
            let dir = layout.partition(topic, index);
            let names =
                if has_dir.contains(&index) { list(&self.store, &dir)? } else { Vec::new() };
            let reported = offsets.get(&(topic, index)).cloned().unwrap_or_default();
            let names = names.iter().filter_map(|name| SegmentName::parse(name));
            let names = names.filter(|name| name.end_offset > reported.start).collect();
            let name = format!("{topic_name}-{index}");
            let uploads = self.complete(&name, &dir, names)?;
            let names = uploads.iter().map(|it| it.name).collect();
            Ok(ArchivedPartition {
                name,
                bytes: uploads.iter().map(|it| it.bytes).sum(),
                first_timestamp_ms: uploads.first().and_then(|it| it.first_timestamp_ms),
                ..ArchivedPartition::plan(dir, names, reported)
            })
        };
        (0..count).map(partition).collect()
    }

    /// The uploads that have an index, sorted by name.
    fn complete(
        &self,
        partition: &str,
        dir: &str,
        mut names: Vec<SegmentName>,
    ) -> Result<Vec<Upload>, ArchiveError> {
        names.sort_unstable();
        let mut complete = Vec::with_capacity(names.len());
        for names in names.chunks(READS_MAX) {
            let get = |name: &SegmentName| self.store.get(&name.index_key(dir), None);
            for (name, response) in names.iter().zip(names.iter().map(get).collect::<Vec<_>>()) {
                let response = self.store.wait(response);
                if response != Err(StoreError::NotFound) {
                    let index = decode(&name.index_key(dir), response, |it| {
                        SegmentIndex::decode(it, *name)
                    });
                    let index = match index {
                        Ok(index) => index,
                        Err(error) => {
                            let (first, last) = (name.base_offset, name.end_offset - 1);
                            self.skip(&format!("offsets {first} to {last} of {partition}"), error)?;
                            continue;
                        }
                    };
                    complete.push(Upload {
                        name: *name,
                        bytes: index.blocks.iter().map(|it| u64::from(it.bytes)).sum(),
                        first_timestamp_ms: index.blocks.first().map(|it| it.max_timestamp),
                    });
                }
            }
        }
        Ok(complete)
    }

    fn read_all<T>(
        &self,
        dir: &str,
        parse: fn(&[u8]) -> Result<T, CorruptObject>,
    ) -> Result<Vec<T>, ArchiveError> {
        let keys = list(&self.store, dir)?.into_iter().map(|name| format!("{dir}/{name}"));
        let mut objects = Vec::new();
        for keys in keys.collect::<Vec<_>>().chunks(READS_MAX) {
            let responses: Vec<_> = keys.iter().map(|key| self.store.get(key, None)).collect();
            for (key, response) in keys.iter().zip(responses) {
                match decode(key, self.store.wait(response), parse) {
                    Ok(object) => objects.push(object),
                    Err(error) => self.skip("a catalog of offsets", error)?,
                }
            }
        }
        Ok(objects)
    }
}

fn list(store: &SideStore, dir: &str) -> Result<Vec<String>, ArchiveError> {
    let failed = |source| ArchiveError::Store { key: format!("{dir}/"), source };
    store.wait(store.list(dir)).map_err(failed)
}

/// Parses the response to a read of `key`.
pub(crate) fn decode<T>(
    key: &str,
    response: Result<bytes::Bytes, StoreError>,
    parse: impl FnOnce(&[u8]) -> Result<T, CorruptObject>,
) -> Result<T, ArchiveError> {
    let bytes = response.map_err(|source| ArchiveError::Store { key: key.to_owned(), source })?;
    parse(&bytes).map_err(|source| ArchiveError::Corrupt { key: key.to_owned(), source })
}

impl ArchivedPartition {
    /// Chains complete uploads, sorted by name, from the reported log start offset on. Where they
    /// overlap, that of the latest leader wins.
    fn plan(dir: String, names: Vec<SegmentName>, reported: Range<i64>) -> ArchivedPartition {
        let (mut segments, mut missing) = (Vec::new(), Vec::new());
        let (mut offset, mut rest) = (reported.start, &names[..]);
        loop {
            rest = &rest[rest.iter().take_while(|it| it.end_offset <= offset).count()..];
            let Some(next) = rest.first() else { break };
            if next.base_offset > offset {
                missing.push(offset..next.base_offset);
                offset = next.base_offset;
            }
            let holders = rest.iter().take_while(|it| it.base_offset <= offset);
            let holders = holders.filter(|it| it.end_offset > offset);
            let best = holders.max_by_key(|it| (it.leader_epoch, it.end_offset)).unwrap_or(next);
            segments.push((*best, offset..best.end_offset));
            offset = best.end_offset;
        }
        if reported.end > offset {
            missing.push(offset..reported.end);
        }
        let start_offset = segments.first().map_or(offset, |(_, offsets)| offsets.start);
        ArchivedPartition {
            dir,
            segments,
            start_offset,
            end_offset: offset,
            missing,
            ..Default::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The offsets taken from each upload with its epoch, and the missing offsets.
    fn plan(uploads: &[(i64, i64, i32)], reported: Range<i64>) -> String {
        let name = |&(base_offset, end_offset, leader_epoch)| SegmentName {
            base_offset,
            end_offset,
            leader_epoch,
            id: 0,
        };
        let plan =
            ArchivedPartition::plan(String::new(), uploads.iter().map(name).collect(), reported);
        let taken: Vec<_> = plan.segments.iter().map(|(it, at)| (at, it.leader_epoch)).collect();
        format!("{}..{} {taken:?} {:?}", plan.start_offset, plan.end_offset, plan.missing)
    }

    #[test]
    fn overlapping_uploads_are_chained_and_the_rest_is_reported_as_missing() {
        assert_eq!(plan(&[], 5..9), "5..5 [] [5..9]");
        let rivals = [(0, 10, 1), (10, 18, 2), (10, 20, 1), (18, 30, 2)];
        assert_eq!(plan(&rivals, 4..35), "4..30 [(4..10, 1), (10..18, 2), (18..30, 2)] [30..35]");
        assert_eq!(plan(&rivals, 25..28), "25..30 [(25..30, 2)] []", "the report is older");
        let gaps = [(10, 20, 1), (30, 40, 1)];
        assert_eq!(plan(&gaps, 0..0), "10..40 [(10..20, 1), (30..40, 1)] [0..10, 20..30]");
    }
}
