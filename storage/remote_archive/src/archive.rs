//! The objects of one cluster.
//!
//! The newest manifest gives the topics, offsets and groups; before format version 12, the catalogs do.
//! After [`Archive::go_back`] to a restore point, that point is the newest manifest.
//! The segments come from a listing, because either may be older than the last uploads.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use remote_log::{
    CatalogTopic, ClusterCatalog, CorruptObject, GenerationName, GroupCatalog, Layout, Manifest,
    ObjectStore, OffsetCatalog, SegmentName, StoreError, TopicCatalog, TopicId, decode_object,
};
use runtime::Mutant;

use crate::chain::Chain;
use crate::forks::{PointUploads, fork_in};
use crate::manifests::Manifests;
use crate::objects::{ArchiveError, decode, get_all, list};
use crate::partition::ArchivedPartition;
use crate::partition_reader::PartitionReader;
use crate::past::{PartitionPoint, Past};
use crate::pieces::Pieces;
use crate::point_in_time::first_later;
use crate::sources::{Source, Sources};
use crate::uploads::Uploads;

const CLUSTER_PREFIX: &str = "cluster-";

/// The range of each partition, and the end of its uploads or 0 if that is unknown.
type ReportedOffsets = BTreeMap<(TopicId, i32), (Range<i64>, i64)>;

/// The objects of one cluster.
pub struct Archive {
    pub(crate) store: Arc<dyn ObjectStore>,
    directory: String,
    /// What was skipped and not yet reported; `None` if nothing may be skipped.
    skipped: Option<Mutex<Vec<String>>>,
    /// Whether to read the segments that have a marker, instead of the others.
    reads_unknown: bool,
    /// The topics that were added to the catalog because the cluster does not know them.
    unknown_topics: BTreeSet<TopicId>,
    /// Whether the cluster wrote its settings too, so that their absence is a loss.
    had_settings: bool,
    /// `None` for the latest state.
    past: Option<Past>,
    /// The cluster's topics and configs.
    pub catalog: TopicCatalog,
    /// Its restore points.
    pub manifests: Manifests,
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
            None => decode(&*store, &key, |bytes| TopicCatalog::decode(&bytes))?,
        };
        Ok(Archive {
            store,
            directory: directory.to_owned(),
            skipped: None,
            reads_unknown: false,
            unknown_topics: BTreeSet::new(),
            had_settings,
            past: None,
            catalog,
            manifests,
        })
    }

    /// Selects an earlier state. If `until_ms` is the time of a restore point, the topics, configs,
    /// offsets and groups become those of the point. Otherwise partitions begin where they did then.
    /// [`PointInTime::cut`](crate::PointInTime::cut) completes either.
    pub fn go_back(&mut self, until_ms: i64) -> Result<(), ArchiveError> {
        self.past = Past::find(&mut self.manifests, until_ms)?;
        if let Some(point) = self.manifests.newest.as_ref().filter(|_| self.is_at_point()) {
            self.catalog = TopicCatalog { written_ms: until_ms, ..point.catalog.clone() };
        }
        Ok(())
    }

    /// Whether [`Archive::go_back`] has found a restore point.
    pub fn is_at_point(&self) -> bool {
        matches!(self.past, Some(Past::Point { .. }))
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
            let parse = |bytes: Bytes| decode_object::<CatalogTopic>(&bytes);
            match decode(&*self.store, &key, parse) {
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
        Pieces::new(&*self.store, &partition.chain, offset)
    }

    /// The ACLs, roles, quotas, users and broker configs; `None` for a cluster before format version 9,
    /// which did not write them. See [`ClusterCatalog::decode`].
    pub fn settings(
        &self,
    ) -> Result<Option<(ClusterCatalog, Option<ClusterCatalog>)>, ArchiveError> {
        let key = Layout(&self.directory).cluster_catalog();
        match decode(&*self.store, &key, |bytes| ClusterCatalog::decode(&bytes)) {
            Err(ArchiveError::Store { source: StoreError::NotFound, .. }) if !self.had_settings => {
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    /// For each topic that was deleted before its last uploads were complete, a sentence on the loss.
    pub fn deletion_losses(&self) -> Result<BTreeMap<TopicId, String>, ArchiveError> {
        let key = Layout(&self.directory).deletion_losses();
        match decode(&*self.store, &key, |bytes| decode_object(&bytes)) {
            Err(ArchiveError::Store { source: StoreError::NotFound, .. }) => Ok(BTreeMap::new()),
            Err(error) => {
                self.skip("the losses of deletions".to_owned(), error).map(|()| BTreeMap::new())
            }
            read => read,
        }
    }

    /// The settings of a node's file. No record depends on them, so a lost object counts as absent.
    pub fn node_catalog(&self) -> Result<Option<remote_log::NodeCatalog>, ArchiveError> {
        let key = Layout(&self.directory).node_catalog();
        match decode(&*self.store, &key, |bytes| decode_object(&bytes)) {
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
            let point = self.point((topic.id, index));
            let PointUploads { abandoned, is_same_era } = match point {
                Some(it) => PointUploads::choose(&self.manifests, &dir, &names, &it.records())?,
                None => PointUploads::default(),
            };
            let unknown_segments = match self.reads_unknown || abandoned.is_some() {
                true => 0,
                false => unknown.len() + unknown_backups.len(),
            };
            let (segments, generations) = abandoned.unwrap_or(
                match self.reads_unknown && !self.unknown_topics.contains(&topic.id) {
                    true => (unknown, unknown_backups),
                    false => (own, own_backups),
                },
            );
            // The catalogs say nothing about another history.
            let report = offsets.get(&(topic.id, index)).filter(|_| !self.reads_unknown);
            let (reported, reported_upload_end) = report.cloned().unwrap_or_default();
            let sources = Sources {
                store,
                dir: &dir,
                segments,
                generations,
                log_start: reported.start,
                reported_upload_end,
                is_compacted,
            };
            let (Source { dir, generation, compacted_end, uploads }, start) =
                self.choose(&sources, (topic.id, index), &reported)?;
            let Uploads { start_offset, chain, undecided, bytes, first_timestamp_ms } = uploads;
            // A partition that was recreated keeps its old backup until it gets records.
            let is_empty = report.is_some() && reported.end == 0;
            let log_start =
                if self.reads_unknown || is_empty { start_offset } else { reported.start };
            let missing = [log_start..start_offset, chain.end_offset.max(log_start)..reported.end];
            let absent = std::iter::once(start..start_offset).chain(chain.lost.iter().cloned());
            let absent = absent.chain(std::iter::once(chain.end_offset..reported.start));
            let expired = absent.map(|it| it.start..it.end.min(reported.start));
            let mut partition = ArchivedPartition {
                name: format!("{}-{index}", topic.name),
                dir,
                generation,
                compacted_end,
                point,
                decided: None,
                late_markers: Vec::new(),
                undecided,
                start_offset,
                end_offset: chain.end_offset,
                expired: expired.filter(|range| !range.is_empty()).collect(),
                chain,
                missing: missing.into_iter().filter(|range| !range.is_empty()).collect(),
                unknown_segments,
                reported_upload_end,
                bytes,
                first_timestamp_ms,
            };
            let end = if self.is_at_point() { reported.end } else { i64::MAX };
            self.end_at_point(&mut partition, is_same_era)?;
            self.skip_known_losses(&partition, reported.start..end).map(|()| partition)
        };
        (0..topic.partitions).map(partition).collect()
    }

    /// A partition at the selected restore point.
    fn point(&self, (topic, index): (TopicId, i32)) -> Option<PartitionPoint> {
        let entry = self.manifests.newest.as_ref().and_then(|it| it.partition(topic, index));
        self.past.as_ref()?.point((topic, index), entry.copied().unwrap_or_default())
    }

    /// The source of the selected state, and the log start offset of that state.
    fn choose(
        &self,
        sources: &Sources<'_>,
        (topic, index): (TopicId, i32),
        reported: &Range<i64>,
    ) -> Result<(Source, i64), ArchiveError> {
        let (store, start) = (&*self.store, reported.start);
        match &self.past {
            None => Ok((sources.latest()?, start)),
            Some(Past::Point { .. }) => Ok((sources.earlier(start, |_| Ok(reported.end))?, start)),
            Some(Past::Time { until_ms, earlier }) => {
                let start =
                    earlier.partition(topic, index).map_or(0, |it| it.start_offset).min(start);
                let end_of = |chain: &Chain| {
                    Ok(first_later(store, chain, *until_ms)?.unwrap_or(chain.end_offset))
                };
                Ok((sources.earlier(start, end_of)?, start))
            }
        }
    }

    /// Gives a partition the offsets of the restore point. All that an uploaded one lacks is a loss.
    fn end_at_point(
        &self,
        partition: &mut ArchivedPartition,
        is_same_era: bool,
    ) -> Result<(), ArchiveError> {
        let Some(point @ PartitionPoint { then, .. }) = partition.point else { return Ok(()) };
        let end = then.end_offset;
        let fork = fork_in(&self.manifests, &partition.chain, &point.records(), is_same_era)?;
        let own_end = fork.unwrap_or(end);
        partition.start_offset = partition.start_offset.min(end);
        partition.end_at(partition.end_offset.min(own_end.max(partition.start_offset)));
        partition.undecided.retain(|it| it.first_offset < own_end);
        let missing = [then.start_offset..partition.start_offset, partition.end_offset..end];
        partition.missing = missing.into_iter().filter(|range| !range.is_empty()).collect();
        if partition.start_offset == partition.end_offset {
            partition.compacted_end = 0;
        }
        if !then.is_uploaded {
            return Ok(());
        }
        let defects = [
            (!then.is_confirmed).then_some(ArchiveError::Unconfirmed),
            fork.map(|_| ArchiveError::Forked),
            (end < partition.compacted_end).then_some(ArchiveError::Compacted),
        ];
        for error in defects.into_iter().flatten() {
            self.skip(format!("{} as it was at that time", partition.name), error)?;
        }
        std::mem::take(&mut partition.missing).iter().try_for_each(|offsets| {
            let error = ArchiveError::Lost { dir: partition.dir.clone() };
            self.skip(partition.describe(offsets), error)
        })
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
    fn skip_known_losses(
        &self,
        partition: &ArchivedPartition,
        needed: Range<i64>,
    ) -> Result<(), ArchiveError> {
        let ArchivedPartition { dir, chain, undecided, .. } = partition;
        for lost in chain.lost.iter().filter(|_| !Mutant::RestoreSkipsMissingIndex.is_on()) {
            let offsets = lost.start.max(needed.start)..lost.end.min(needed.end);
            if !offsets.is_empty() {
                self.skip(partition.describe(&offsets), ArchiveError::Lost { dir: dir.clone() })?;
            }
        }
        undecided.iter().try_for_each(|it| {
            let what = partition.describe_transaction(it.producer_id, it.first_offset);
            self.skip(what, ArchiveError::Undecided { offset: it.last_offset })
        })
    }

    fn read_all<T>(
        &self,
        dir: &str,
        parse: fn(&[u8]) -> Result<T, CorruptObject>,
    ) -> Result<Vec<T>, ArchiveError> {
        let keys = list(&*self.store, dir)?.into_iter().map(|name| format!("{dir}/{name}"));
        let mut objects = Vec::new();
        for read in get_all(&*self.store, &keys.collect::<Vec<_>>()) {
            match read.decode(|bytes| parse(&bytes)) {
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
