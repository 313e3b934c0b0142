//! A cluster's objects as the source of an import, and the statement of what they lack.
#![allow(clippy::disallowed_methods, reason = "a command, not a shard")]

use std::collections::BTreeMap;
use std::error::Error;
use std::time::SystemTime;

use bytes::Bytes;
use importer::{BatchReader, ImportError, Inventory, Source, SourcePartition, SourceTopic};
use metadata::SCHEMAS_TOPIC;
use remote_archive::{
    Archive, ArchiveError, ArchivedPartition, PartitionReader, PointInTime, RestoredGroups,
};
use remote_log::{CatalogTopic, TopicCatalog};

use super::groups::{Choice, add_groups};
use super::selection::Selection;
use super::until::Cut;

pub(super) struct BucketSource {
    pub archive: Archive,
    /// The time of the restore point that has the group offsets.
    pub point_ms: Option<i64>,
    inventory: Inventory,
    /// In the order of the inventory's topics.
    partitions: Vec<Vec<ArchivedPartition>>,
    point: Option<PointInTime>,
    /// The number of the inventory's warnings that report something skipped.
    pub losses: usize,
}

impl BucketSource {
    pub fn open(
        mut archive: Archive,
        selection: &Selection,
    ) -> Result<BucketSource, Box<dyn Error>> {
        if selection.allow_data_loss {
            archive.allow_data_loss();
        }
        if selection.unknown_segments {
            archive.read_unknown_segments().map_err(explain)?;
        }
        let catalog = &archive.catalog;
        let is_known = |name: &&String| catalog.topics.iter().any(|topic| topic.name == **name);
        if let Some(name) = selection.topics.iter().find(|name| !is_known(name)) {
            return Err(ImportError::UnknownTopic { name: name.clone() }.into());
        }
        let (offsets, reported_ms) = archive.offsets().map_err(explain)?;
        let deletion_losses = archive.deletion_losses().map_err(explain)?;
        let (mut inventory, mut partitions) = (Inventory::default(), Vec::new());
        let (mut positions, mut cut) = (BTreeMap::new(), selection.until.map(Cut::new));
        let origin = if selection.unknown_segments { "/unknown" } else { "" };
        for topic in catalog.topics.iter().filter(|topic| selection.includes(&topic.name)) {
            let mut archived = archive.partitions(topic, &offsets).map_err(explain)?;
            if is_uploaded(catalog, topic) {
                for partition in &mut archived {
                    let is_excused = may_have_expired(catalog, topic, partition);
                    archive.skip_lost_ends(partition, is_excused).map_err(explain)?;
                }
            }
            // The registry creates the topic itself.
            if topic.name == SCHEMAS_TOPIC && archived.iter().all(|it| it.bytes == 0) {
                if archived.iter().any(|it| !it.missing.is_empty()) {
                    let line = "the schema registry's schemas are not in the store";
                    inventory.warnings.push(line.to_owned());
                }
                continue;
            }
            if let Some(cut) = &mut cut {
                cut.apply(&archive, topic, &mut archived).map_err(explain)?;
            }
            inventory.warnings.extend(losses(catalog, topic, &archived));
            let loss = deletion_losses.get(&topic.id).filter(|_| !archive.is_at_point());
            inventory
                .warnings
                .extend(loss.map(|it| format!("{}: at its deletion, {it}", topic.name)));
            inventory.warnings.extend(partly_compacted(topic, &archived));
            inventory.warnings.extend(rebuilds(topic, &archived));
            inventory.warnings.extend(unknown_segments(topic, &archived));
            positions.insert(topic.id, partitions.len());
            inventory.topics.push(SourceTopic {
                name: topic.name.clone() + selection.suffix.as_deref().unwrap_or_default(),
                identity: identity(&archive, topic, &archived) + origin,
                replication: topic.replication_factor,
                configs: configs(topic, selection.no_tiering),
                partitions: archived.iter().map(bounds).collect(),
            });
            partitions.push(archived);
        }
        let point = cut.map(|cut| cut.finish(&archive, &mut inventory.warnings));
        if let Some(point) = &point {
            for topic in &mut inventory.topics {
                topic.identity += &format!("/until-{:08x}", point.checksum());
            }
        }
        let mut source =
            BucketSource { archive, point_ms: None, inventory, partitions, point, losses: 0 };
        let mut skipped = source.archive.take_skipped();
        if !selection.skip_groups && !selection.unknown_segments && !selection.settings_only {
            source.add_groups(&positions, selection, !skipped.is_empty())?;
        }
        skipped.extend(source.archive.take_skipped());
        source.losses = skipped.len();
        source.inventory.warnings.extend(skipped);
        if selection.until.is_none() {
            let (time, age) = (cli::show_time(reported_ms), age(reported_ms));
            source.inventory.notes.push(format!("the backup has the state of {time} ({age})"));
            let is_short =
                |it: &ArchivedPartition| it.missing.iter().any(|gap| gap.start >= it.end_offset);
            if source.partitions.iter().flatten().any(is_short) {
                let line =
                    "a transaction whose commit was not uploaded is aborted in that partition only";
                source.inventory.notes.push(line.to_owned());
            }
        }
        Ok(source)
    }

    fn add_groups(
        &mut self,
        positions: &BTreeMap<[u8; 16], usize>,
        selection: &Selection,
        has_losses: bool,
    ) -> Result<(), Box<dyn Error>> {
        let topics = positions.iter().map(|(id, nth)| (*id, &self.partitions[*nth][..])).collect();
        let groups =
            RestoredGroups::choose(&self.archive, &topics, self.point.as_ref()).map_err(explain)?;
        let (newest, inventory) = (&self.archive.manifests.newest, &mut self.inventory);
        let choice = match newest {
            None => Choice::Undated,
            Some(_) if selection.latest_offsets => Choice::Latest,
            Some(_) => Choice::Safe,
        };
        let lacks_topics =
            newest.iter().flat_map(|it| it.all_partitions()).any(|(id, index, it)| {
                let restored = topics.get(&id).and_then(|all| all.get(index as usize));
                !it.is_uploaded
                    && restored.is_some_and(|restored| restored.end_offset < it.end_offset)
            });
        self.point_ms = groups.point_ms.filter(|_| choice == Choice::Safe);
        add_groups(inventory, groups, positions, choice, has_losses || lacks_topics);
        let configs = self.archive.catalog.group_configs.iter().cloned();
        inventory.group_configs = configs.map(|(id, it)| (id, it.into_iter().collect())).collect();
        Ok(())
    }
}

fn explain(error: ArchiveError) -> String {
    let hint = if error.is_data_loss() { "; pass --allow-data-loss to skip it" } else { "" };
    format!("{error}{hint}")
}

fn partly_compacted(topic: &CatalogTopic, partitions: &[ArchivedPartition]) -> Option<String> {
    let count = partitions.iter().filter(|it| it.end_offset < it.compacted_end).count();
    let line = format!(
        "{}: {count} partition(s) end before records that compaction had preferred, so they may lack \
         keys or have older values",
        topic.name
    );
    (count > 0).then_some(line)
}

/// A restore resumes only into a topic from which the same transactions are left out.
fn identity(archive: &Archive, topic: &CatalogTopic, partitions: &[ArchivedPartition]) -> String {
    let identity = format!("{}/{:032x}", archive.directory(), u128::from_be_bytes(topic.id));
    let omissions = partitions.iter().filter_map(ArchivedPartition::omissions);
    match omissions.reduce(|all, next| all.rotate_left(1) ^ next) {
        Some(omissions) => format!("{identity}/{omissions:08x}"),
        None => identity,
    }
}

fn rebuilds(topic: &CatalogTopic, partitions: &[ArchivedPartition]) -> Option<String> {
    let (name, count) =
        (&topic.name, partitions.iter().map(|it| it.rebuilt_indexes()).sum::<usize>());
    let line = format!("{name}: {count} upload(s) have no valid index; their records are used");
    (count > 0).then_some(line)
}

fn unknown_segments(topic: &CatalogTopic, partitions: &[ArchivedPartition]) -> Option<String> {
    let (name, count) =
        (&topic.name, partitions.iter().map(|it| it.unknown_segments).sum::<usize>());
    let line = format!(
        "{name}: {count} segment(s) that the cluster did not know are left out; \
         --unknown-segments restores them"
    );
    (count > 0).then_some(line)
}

fn bounds(partition: &ArchivedPartition) -> SourcePartition {
    let ArchivedPartition { start_offset: log_start, bytes, .. } = *partition;
    let end = partition.restored_end();
    SourcePartition { log_start, end, bytes, first_timestamp_ms: partition.first_timestamp_ms }
}

fn configs(topic: &CatalogTopic, no_tiering: bool) -> BTreeMap<String, String> {
    let mut configs = BTreeMap::from_iter(topic.configs.iter().cloned());
    configs.retain(|key, _| {
        !no_tiering || ![config::TIERING_KEY, config::BACKUP_KEY].contains(&key.as_str())
    });
    configs
}

/// [`TopicCatalog::setting`] as a number, unless it is negative.
fn limit(catalog: &TopicCatalog, topic: &CatalogTopic, key: &str) -> Option<i64> {
    catalog.setting(topic, key)?.parse().ok().filter(|value| *value >= 0)
}

/// Whether the topic was tiered or backed up.
pub(super) fn is_uploaded(catalog: &TopicCatalog, topic: &CatalogTopic) -> bool {
    let overrides = config::TopicOverrides::from_stored(topic.configs.iter().cloned().collect());
    overrides.is_tiered()
        || limit(catalog, topic, config::BACKUP_KEY).is_some()
        || topic.name == SCHEMAS_TOPIC && overrides.is_backed_up().is_none()
}

/// Whether the partition's uploads reach a retention limit, so that older ones may have been
/// deleted after the last report.
fn may_have_expired(
    catalog: &TopicCatalog,
    topic: &CatalogTopic,
    partition: &ArchivedPartition,
) -> bool {
    if catalog.setting(topic, "cleanup.policy").is_some_and(|it| !it.contains("delete")) {
        return false;
    }
    let setting = |key: &str| limit(catalog, topic, key);
    let age_ms = partition.first_timestamp_ms.map_or(0, |first| now_ms().saturating_sub(first));
    // The open segment counts towards the limit.
    let bytes = (partition.bytes as i64).saturating_add(setting("segment.bytes").unwrap_or(0));
    setting("retention.ms").is_some_and(|limit| age_ms > limit)
        || setting("retention.bytes").is_some_and(|limit| bytes >= limit)
}

/// One line for each partition with missing records, or one for a topic without any upload.
fn losses(
    catalog: &TopicCatalog,
    topic: &CatalogTopic,
    partitions: &[ArchivedPartition],
) -> Vec<String> {
    let name = &topic.name;
    if !is_uploaded(catalog, topic) && partitions.iter().all(|it| it.bytes == 0) {
        let count: i64 =
            partitions.iter().flat_map(|it| &it.missing).map(|it| it.end - it.start).sum();
        let line =
            format!("{name} is not tiered or backed up: its {count} offset(s) were not uploaded");
        return Vec::from_iter((count > 0).then_some(line));
    }
    let ranges = partitions.iter().enumerate();
    let ranges = ranges.flat_map(|(index, it)| it.missing.iter().map(move |range| (index, range)));
    let line = |(index, range): (usize, &std::ops::Range<i64>)| {
        format!("{name}-{index}: offsets {} to {} were not uploaded", range.start, range.end - 1)
    };
    ranges.map(line).collect()
}

pub(super) fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64
}

/// How long ago a time was.
pub(super) fn age(at_ms: i64) -> String {
    match now_ms().saturating_sub(at_ms).max(0) / 1000 {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds @ ..7200 => format!("{} min ago", seconds / 60),
        seconds => format!("{} h ago", seconds / 3600),
    }
}

impl Source for BucketSource {
    fn inventory(&self) -> &Inventory {
        &self.inventory
    }

    fn open(
        &self,
        topic: usize,
        partition: usize,
        offset: i64,
    ) -> Result<Box<dyn BatchReader + '_>, ImportError> {
        let reader = self.archive.read(&self.partitions[topic][partition], offset);
        Ok(Box::new(Batches(reader, self.point.as_ref())))
    }

    fn finish(&self) -> Result<Vec<String>, ImportError> {
        Ok(self.archive.take_skipped())
    }
}

struct Batches<'a>(PartitionReader<'a>, Option<&'a PointInTime>);

impl BatchReader for Batches<'_> {
    fn next_batch(&mut self) -> Result<Option<Bytes>, ImportError> {
        let batch =
            self.0.next_batch().map_err(|error| ImportError::Source(explain(error).into()))?;
        Ok(match self.1 {
            Some(point) => batch.map(|batch| point.adjust(batch)),
            None => batch,
        })
    }
}
