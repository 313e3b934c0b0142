//! The objects of one cluster.
//!
//! The newest manifest gives the topics, offsets and groups; before format version 12, the catalogs do.
//! The segments come from a listing, because either may be older than the last uploads.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use remote_log::{
    Aborted, CatalogTopic, ClusterCatalog, CorruptObject, GenerationName, GroupCatalog, Layout,
    Manifest, ObjectStore, OffsetCatalog, SegmentName, StoreError, TopicCatalog, TopicId,
    decode_object, encode_object,
};
use runtime::Mutant;

use crate::backup::Backup;
use crate::chain::Chain;
use crate::manifests::Manifests;
use crate::objects::{ArchiveError, decode, get_all, list};
use crate::partition_reader::PartitionReader;
use crate::pieces::{Pieces, index_of};
use crate::uploads::Uploads;

const CLUSTER_PREFIX: &str = "cluster-";

/// The range of each partition, and the end of its uploads or 0 if that is unknown.
type ReportedOffsets = BTreeMap<(TopicId, i32), (Range<i64>, i64)>;

/// The objects of one cluster.
pub struct Archive {
    store: Arc<dyn ObjectStore>,
    directory: String,
    /// What was skipped and not yet reported; `None` if nothing may be skipped.
    skipped: Option<Mutex<Vec<String>>>,
    /// Whether to read the segments that have a marker, instead of the others.
    reads_unknown: bool,
    /// The topics that were added to the catalog because the cluster does not know them.
    unknown_topics: BTreeSet<TopicId>,
    /// Whether the cluster wrote its settings too, so that their absence is a loss.
    had_settings: bool,
    /// The cluster's topics and configs.
    pub catalog: TopicCatalog,
    /// Its restore points.
    pub manifests: Manifests,
}

/// What the bucket has of one partition.
#[derive(Debug)]
pub struct ArchivedPartition {
    /// The topic and index, for messages.
    pub(crate) name: String,
    /// The directory of its segments.
    dir: String,
    /// The generation of its backup, unless it is read from the segments of tiered storage.
    generation: Option<GenerationName>,
    /// If it ends before this offset, compaction may have removed keys that it had then.
    pub compacted_end: i64,
    chain: Chain,
    /// The transactions that are left out, because their markers may be lost.
    pub(crate) undecided: Vec<Aborted>,
    /// The first offset that the bucket has, or the log start offset if it has none.
    pub start_offset: i64,
    /// The offset after the last uploaded record.
    pub end_offset: i64,
    /// The ranges before and after those that the partition held at its last report.
    pub missing: Vec<Range<i64>>,
    /// The number of unknown segments that are left out.
    pub unknown_segments: usize,
    /// The end of its uploads at that report, or 0.
    reported_upload_end: i64,
    /// The approximate size of the uploaded records.
    pub bytes: u64,
    /// The largest timestamp in the first block.
    pub first_timestamp_ms: Option<i64>,
}

impl ArchivedPartition {
    /// A checksum of the transactions that are left out and of the generation, if there are any. A
    /// restore must not continue one with another value, which may have copied the batches of those
    /// transactions, or records whose tombstones this generation lacks.
    pub fn omissions(&self) -> Option<u32> {
        let undecided =
            (!self.undecided.is_empty()).then(|| record::crc32c(&encode_object(&self.undecided)));
        let generation = self.generation.map(|name| record::crc32c(name.to_string().as_bytes()));
        undecided.into_iter().chain(generation).reduce(|one, other| one ^ other)
    }

    /// The number of uploads whose index was rebuilt from their records.
    pub fn rebuilt_indexes(&self) -> usize {
        let rebuilt = self.chain.runs.iter().filter(|run| run.rebuilt.is_some());
        rebuilt.map(|run| run.name).collect::<BTreeSet<_>>().len()
    }

    pub(crate) fn describe(&self, offsets: &Range<i64>) -> String {
        format!("offsets {} to {} of {}", offsets.start, offsets.end - 1, self.name)
    }
}

impl Archive {
    /// The directories of the clusters that have used the bucket.
    pub fn clusters(store: &dyn ObjectStore) -> Result<Vec<String>, ArchiveError> {
        let mut names = list(store, "")?;
        names.retain(|name| name.starts_with(CLUSTER_PREFIX));
        Ok(names)
    }

    /// Opens one of [`Archive::clusters`].
    pub fn open(store: Arc<dyn ObjectStore>, directory: &str) -> Result<Archive, ArchiveError> {
        let key = Layout(directory).topic_catalog();
        let manifests = Manifests::open(store.clone(), directory)?;
        let (catalog, had_settings) = match manifests.names.last().zip(manifests.newest.as_ref()) {
            Some((name, it)) => {
                (TopicCatalog { written_ms: name.time_ms, ..it.catalog.clone() }, true)
            }
            None => decode(&key, store.get(&key, None), |bytes| TopicCatalog::decode(&bytes))?,
        };
        Ok(Archive {
            store,
            directory: directory.to_owned(),
            skipped: None,
            reads_unknown: false,
            unknown_topics: BTreeSet::new(),
            had_settings,
            catalog,
            manifests,
        })
    }

    /// Skips what is lost from now on.
    pub fn allow_data_loss(&mut self) {
        self.skipped = Some(Mutex::default());
    }

    /// Reads the segments that the cluster has marked as unknown, instead of its own. The two are
    /// never combined: they may be of two histories, with other records at the same offsets.
    ///
    /// The topics that the cluster does not know join the catalog. One whose name is taken gets its
    /// id appended.
    pub fn read_unknown_segments(&mut self) -> Result<(), ArchiveError> {
        self.reads_unknown = true;
        let layout = Layout(&self.directory);
        let names = list(&*self.store, &layout.topics())?;
        let known = BTreeSet::from_iter(self.catalog.topics.iter().map(|topic| topic.id));
        let ids = names.iter().filter_map(|name| Layout::parse_topic(name));
        for id in ids.filter(|id| !known.contains(id)) {
            let key = layout.saved_topic(id);
            let parse = |bytes: bytes::Bytes| decode_object::<CatalogTopic>(&bytes);
            match decode(&key, self.store.get(&key, None), parse) {
                Ok(mut topic) => {
                    if self.catalog.topics.iter().any(|other| other.name == topic.name) {
                        topic.name = format!("{}.{:032x}", topic.name, u128::from_be_bytes(id));
                    }
                    self.unknown_topics.insert(id);
                    self.catalog.topics.push(topic);
                }
                // It is newer than the catalog, or is being deleted.
                Err(ArchiveError::Store { source: StoreError::NotFound, .. }) => {}
                Err(error) => self.skip("an unknown topic".to_owned(), error)?,
            }
        }
        Ok(())
    }

    pub(crate) fn allows_data_loss(&self) -> bool {
        self.skipped.is_some()
    }

    /// One line for each thing that was skipped since the last call.
    pub fn take_skipped(&self) -> Vec<String> {
        let lines =
            self.skipped.as_ref().map(|it| it.lock().unwrap_or_else(PoisonError::into_inner));
        let (mut lines, mut seen) =
            (lines.map(|mut it| std::mem::take(&mut *it)).unwrap_or_default(), BTreeSet::new());
        // A partition may be read more than once.
        lines.retain(|line| seen.insert(line.clone()));
        lines
    }

    /// Notes that `what` is lost, or returns an error if it may not be skipped.
    pub(crate) fn skip(&self, what: String, error: ArchiveError) -> Result<(), ArchiveError> {
        if !error.is_data_loss() {
            return Err(error);
        }
        let Some(lines) = &self.skipped else {
            return Err(ArchiveError::DataLoss { what, source: error.into() });
        };
        let line = format!("skipped {what}: {error}");
        lines.lock().unwrap_or_else(PoisonError::into_inner).push(line);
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

    pub(crate) fn pieces<'a>(
        &'a self,
        partition: &'a ArchivedPartition,
        offset: i64,
    ) -> Pieces<'a> {
        Pieces::new(&*self.store, &partition.dir, &partition.chain, offset)
    }

    /// The first offset of the first block that has a timestamp after `ms`.
    pub(crate) fn first_block_after(
        &self,
        partition: &ArchivedPartition,
        ms: i64,
    ) -> Result<Option<i64>, ArchiveError> {
        for run in &partition.chain.runs {
            let index = index_of(&*self.store, &partition.dir, run)?;
            let mut blocks = index.block_of(run.offsets.start)..index.block_of(run.offsets.end);
            if let Some(nth) = blocks.find(|nth| index.blocks[*nth].max_timestamp > ms) {
                return Ok(Some(index.offsets_of(nth).start.max(run.offsets.start)));
            }
        }
        Ok(None)
    }

    /// The ACLs, roles, quotas, users and broker configs; `None` for a cluster before format version 9,
    /// which did not write them. See [`ClusterCatalog::decode`].
    pub fn settings(
        &self,
    ) -> Result<Option<(ClusterCatalog, Option<ClusterCatalog>)>, ArchiveError> {
        let key = Layout(&self.directory).cluster_catalog();
        match decode(&key, self.store.get(&key, None), |bytes| ClusterCatalog::decode(&bytes)) {
            Err(ArchiveError::Store { source: StoreError::NotFound, .. }) if !self.had_settings => {
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    /// The settings of a node's file. No record depends on them, so a lost object counts as absent.
    pub fn node_catalog(&self) -> Result<Option<remote_log::NodeCatalog>, ArchiveError> {
        let key = Layout(&self.directory).node_catalog();
        match decode(&key, self.store.get(&key, None), |bytes| decode_object(&bytes)) {
            Err(error) if error.is_data_loss() => Ok(None),
            read => read.map(Some),
        }
    }

    /// The newest manifest, or else one with only the groups of the catalogs.
    pub(crate) fn newest_groups(&self) -> Result<Cow<'_, Manifest>, ArchiveError> {
        if let Some(newest) = &self.manifests.newest {
            return Ok(Cow::Borrowed(newest));
        }
        let dir = Layout(&self.directory).group_catalogs();
        let catalogs = self.read_all(&dir, decode_object::<GroupCatalog>)?;
        let groups = (0..).zip(catalogs.into_iter().map(|catalog| catalog.groups)).collect();
        Ok(Cow::Owned(Manifest { groups, ..Manifest::default() }))
    }

    /// The last reported range of each partition, and the time of the latest report.
    pub fn offsets(&self) -> Result<(ReportedOffsets, i64), ArchiveError> {
        if let Some(error) = self.manifests.loss.clone() {
            self.skip("the newest manifest of topics and group offsets".to_owned(), error)?;
        }
        let dir = Layout(&self.directory).offset_catalogs();
        let manifest = match &self.manifests.newest {
            Some(newest) => newest,
            None => &Manifest::from_catalogs(self.read_all(&dir, OffsetCatalog::decode)?),
        };
        let ranges = manifest.all_partitions().map(|(topic, index, it)| {
            ((topic, index), (it.start_offset..it.end_offset, it.uploaded_end))
        });
        Ok((ranges.collect(), manifest.catalog.written_ms.max(self.catalog.written_ms)))
    }

    /// The partitions of a topic, given the result of [`Archive::offsets`].
    pub fn partitions(
        &self,
        topic: &CatalogTopic,
        offsets: &ReportedOffsets,
    ) -> Result<Vec<ArchivedPartition>, ArchiveError> {
        let (store, layout) = (&*self.store, Layout(&self.directory));
        let present = list(store, &layout.topic(topic.id))?;
        let has_dir: BTreeSet<i32> = present.iter().filter_map(|name| name.parse().ok()).collect();
        let policy = self.catalog.setting(topic, "cleanup.policy");
        let is_compacted = policy.is_some_and(|it| it.contains("compact"));
        let partition = |index| {
            let dir = layout.partition(topic.id, index);
            let names = if has_dir.contains(&index) { list(store, &dir)? } else { Vec::new() };
            let (own, unknown) = split_by_marker(&names);
            let (own_backups, unknown_backups) = GenerationName::split_by_marker(&names);
            let unknown_segments =
                if self.reads_unknown { 0 } else { unknown.len() + unknown_backups.len() };
            let (segments, generations) =
                match self.reads_unknown && !self.unknown_topics.contains(&topic.id) {
                    true => (unknown, unknown_backups),
                    false => (own, own_backups),
                };
            // The catalogs say nothing about another history.
            let report = offsets.get(&(topic.id, index)).filter(|_| !self.reads_unknown);
            let (reported, reported_upload_end) = report.cloned().unwrap_or_default();
            let examine = |dir: &str, mut names: Vec<SegmentName>| {
                names.retain(|name| name.end_offset > reported.start);
                Uploads::examine(store, dir, &names, reported.start)
            };
            let tiered = examine(&dir, segments)?;
            // A topic has both for a while after tiering is turned on or off.
            let mut backups =
                Backup::candidates(store, &dir, &generations, reported_upload_end, is_compacted)?;
            backups.retain(|it| it.end_offset > tiered.chain.end_offset);
            let examined =
                backups.into_iter().map(|it| Ok((examine(&it.dir, it.segments.clone())?, it)));
            let examined = examined.collect::<Result<Vec<_>, ArchiveError>>()?;
            let best = examined.into_iter().min_by_key(|it| Reverse(it.0.chain.offset_count()));
            let (generation, compacted_end) =
                best.as_ref().map(|(_, it)| (it.name, it.note.compacted_end)).unzip();
            let (uploads, dir) = best.map_or((tiered, dir), |(uploads, it)| (uploads, it.dir));
            let Uploads { start_offset, chain, undecided, bytes, first_timestamp_ms } = uploads;
            // A partition that was recreated keeps its old backup until it gets records.
            let is_empty = report.is_some() && reported.end == 0;
            let log_start =
                if self.reads_unknown || is_empty { start_offset } else { reported.start };
            let missing = [log_start..start_offset, chain.end_offset..reported.end];
            let partition = ArchivedPartition {
                name: format!("{}-{index}", topic.name),
                dir,
                generation,
                compacted_end: compacted_end.unwrap_or(0),
                undecided,
                start_offset,
                end_offset: chain.end_offset,
                chain,
                missing: missing.into_iter().filter(|range| !range.is_empty()).collect(),
                unknown_segments,
                reported_upload_end,
                bytes,
                first_timestamp_ms,
            };
            self.skip_known_losses(&partition).map(|()| partition)
        };
        (0..topic.partitions).map(partition).collect()
    }

    /// Treats those `missing` offsets of a tiered or backed-up partition as lost that the bucket once had: the
    /// newest up to the reported end of the uploads, and the oldest unless they `may_have_expired`
    /// since the report.
    pub fn skip_lost_ends(
        &self,
        partition: &mut ArchivedPartition,
        may_have_expired: bool,
    ) -> Result<(), ArchiveError> {
        for Range { start, end } in std::mem::take(&mut partition.missing) {
            let lost_end = match start < partition.start_offset {
                true if may_have_expired => start,
                true => end,
                false => partition.reported_upload_end.clamp(start, end),
            };
            if start < lost_end {
                let error = ArchiveError::Lost { dir: partition.dir.clone() };
                self.skip(partition.describe(&(start..lost_end)), error)?;
            }
            if lost_end < end {
                partition.missing.push(lost_end..end);
            }
        }
        Ok(())
    }

    /// Covers what shows without reading the records, so that a restore stops before it begins.
    fn skip_known_losses(&self, partition: &ArchivedPartition) -> Result<(), ArchiveError> {
        let ArchivedPartition { name, dir, chain, undecided, .. } = partition;
        for offsets in chain.lost.iter().filter(|_| !Mutant::RestoreSkipsMissingIndex.is_on()) {
            self.skip(partition.describe(offsets), ArchiveError::Lost { dir: dir.clone() })?;
        }
        undecided.iter().try_for_each(
            |&Aborted { producer_id, first_offset, last_offset, .. }| {
                let what = format!(
                    "the transaction of producer {producer_id} from offset {first_offset} of {name}"
                );
                self.skip(what, ArchiveError::Undecided { offset: last_offset })
            },
        )
    }

    fn read_all<T>(
        &self,
        dir: &str,
        parse: fn(&[u8]) -> Result<T, CorruptObject>,
    ) -> Result<Vec<T>, ArchiveError> {
        let keys = list(&*self.store, dir)?.into_iter().map(|name| format!("{dir}/{name}"));
        let mut objects = Vec::new();
        for (key, response) in get_all(&*self.store, &keys.collect::<Vec<_>>()) {
            match decode(key, response, |bytes| parse(&bytes)) {
                Ok(object) => objects.push(object),
                Err(error) => self.skip("a catalog of offsets".to_owned(), error)?,
            }
        }
        Ok(objects)
    }
}

/// The segments in the listing of a partition: those without a marker, and those with one.
fn split_by_marker(names: &[String]) -> (Vec<SegmentName>, Vec<SegmentName>) {
    let marked: BTreeSet<_> =
        names.iter().filter_map(|it| SegmentName::parse(Layout::kept_by(it)?)).collect();
    names.iter().filter_map(|it| SegmentName::parse(it)).partition(|name| !marked.contains(name))
}
