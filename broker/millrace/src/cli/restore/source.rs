//! A cluster's objects as the source of an import, and the statement of what they lack.
#![allow(clippy::disallowed_methods, reason = "a command, not a shard")]

use std::collections::BTreeMap;
use std::error::Error;
use std::time::SystemTime;

use bytes::Bytes;
use importer::{
    BatchReader, CopiedOffset, ImportError, Inventory, Source, SourcePartition, SourceTopic,
};
use remote_archive::{Archive, ArchiveError, ArchivedPartition, PartitionReader};
use remote_log::{CatalogTopic, TopicCatalog};

/// The schema registry creates this topic itself, and a compacted topic has no remote segments.
const SCHEMAS_TOPIC: &str = "_schemas";
/// Inherited values that decide which records a topic keeps. A topic gets them as overrides where
/// the lost cluster's brokers had changed them.
const INHERITED_KEYS: [&str; 7] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "local.retention.ms",
    "local.retention.bytes",
    "max.message.bytes",
    "message.timestamp.type",
];

/// What to restore.
#[derive(clap::Args)]
pub(super) struct Selection {
    /// Restore only this topic; repeatable.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Do not restore this topic; repeatable.
    #[arg(long = "exclude-topic", value_name = "TOPIC")]
    excluded_topics: Vec<String>,
    /// Append this to the topics' names, to restore them beside topics that exist.
    #[arg(long, value_name = "TEXT")]
    suffix: Option<String>,
    /// Do not restore the offsets and configs of groups.
    #[arg(long)]
    skip_groups: bool,
    /// Turn tiering off in the restored topics, for a cluster without an object store.
    #[arg(long)]
    no_tiering: bool,
    /// Skip lost records and transactions whose outcome is lost, and report their offsets.
    #[arg(long)]
    allow_data_loss: bool,
    /// Restore the segments and topics that the cluster reported as unknown, instead of its own.
    #[arg(long)]
    unknown_segments: bool,
}

pub(super) struct BucketSource {
    archive: Archive,
    inventory: Inventory,
    /// In the order of the inventory's topics.
    partitions: Vec<Vec<ArchivedPartition>>,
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
        let (mut inventory, mut partitions) = (Inventory::default(), Vec::new());
        let mut positions = BTreeMap::new();
        let origin = if selection.unknown_segments { "/unknown" } else { "" };
        for topic in catalog.topics.iter().filter(|topic| selection.includes(&topic.name)) {
            if topic.name == SCHEMAS_TOPIC {
                inventory
                    .warnings
                    .push("the schema registry's schemas are not in the store".into());
                continue;
            }
            let mut archived = archive.partitions(topic, &offsets).map_err(explain)?;
            if is_tiered(topic) {
                for partition in &mut archived {
                    let is_excused = may_have_expired(catalog, topic, partition);
                    archive.skip_lost_ends(partition, is_excused).map_err(explain)?;
                }
            }
            inventory.warnings.extend(losses(topic, &archived));
            inventory.warnings.extend(rebuilds(topic, &archived));
            inventory.warnings.extend(unknown_segments(topic, &archived));
            positions.insert(topic.id, partitions.len());
            inventory.topics.push(SourceTopic {
                name: topic.name.clone() + selection.suffix.as_deref().unwrap_or_default(),
                identity: identity(&archive, topic, &archived) + origin,
                replication: topic.replication_factor,
                configs: configs(catalog, topic, selection.no_tiering),
                partitions: archived.iter().map(bounds).collect(),
            });
            partitions.push(archived);
        }
        let mut source = BucketSource { archive, inventory, partitions };
        if !selection.skip_groups && !selection.unknown_segments {
            source.add_groups(&positions)?;
        }
        source.inventory.warnings.extend(source.archive.take_skipped());
        source.inventory.warnings.push(format!(
            "the cluster last reported a change {}; what it accepted later and did not upload is \
             missing too, and a transaction whose commit was not uploaded is aborted",
            age(reported_ms.max(source.archive.catalog.written_ms))
        ));
        Ok(source)
    }

    /// An offset after the restored records would make its group skip new ones, so it moves back.
    fn add_groups(&mut self, positions: &BTreeMap<[u8; 16], usize>) -> Result<(), Box<dyn Error>> {
        let inventory = &mut self.inventory;
        for group in self.archive.groups().map_err(explain)? {
            let (mut offsets, mut moved) = (Vec::new(), 0);
            for committed in group.offsets {
                let Some(topic) =
                    positions.get(&committed.topic).map(|nth| &inventory.topics[*nth])
                else {
                    continue;
                };
                let Some(bounds) = topic.partitions.get(committed.index as usize) else { continue };
                moved += usize::from(committed.offset > bounds.end);
                offsets.push(CopiedOffset {
                    topic: topic.name.clone(),
                    partition: committed.index,
                    offset: committed.offset.min(bounds.end),
                    metadata: committed.metadata,
                });
            }
            if moved > 0 {
                inventory.warnings.push(format!(
                    "group {} had consumed records that were not uploaded; it continues at the \
                     restored end of {moved} partition(s)",
                    group.id
                ));
            }
            if !offsets.is_empty() {
                inventory.group_offsets.insert(group.id, offsets);
            }
        }
        let configs = self.archive.catalog.group_configs.iter().cloned();
        inventory.group_configs = configs.map(|(id, it)| (id, it.into_iter().collect())).collect();
        Ok(())
    }
}

impl Selection {
    fn includes(&self, topic: &String) -> bool {
        (self.topics.is_empty() || self.topics.contains(topic))
            && !self.excluded_topics.contains(topic)
    }
}

fn explain(error: ArchiveError) -> String {
    let hint = if error.is_data_loss() { "; pass --allow-data-loss to skip it" } else { "" };
    format!("{error}{hint}")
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
    let ArchivedPartition { start_offset: log_start, end_offset: end, bytes, .. } = *partition;
    SourcePartition { log_start, end, bytes, first_timestamp_ms: partition.first_timestamp_ms }
}

fn configs(
    catalog: &TopicCatalog,
    topic: &CatalogTopic,
    no_tiering: bool,
) -> BTreeMap<String, String> {
    let was_changed = |(key, value): &&(String, String)| {
        INHERITED_KEYS.contains(&key.as_str())
            && config::topic_key(key).is_some_and(|key| key.default != Some(value.as_str()))
    };
    let inherited = catalog.topic_defaults.iter().filter(was_changed);
    let mut configs: BTreeMap<_, _> = inherited.chain(&topic.configs).cloned().collect();
    configs.retain(|key, _| !no_tiering || key != config::TIERING_KEY);
    configs
}

fn is_tiered(topic: &CatalogTopic) -> bool {
    config::TopicOverrides::from_stored(topic.configs.iter().cloned().collect()).is_tiered()
}

/// Whether the partition's uploads reach a retention limit, so that older ones may have been
/// deleted after the last report.
fn may_have_expired(
    catalog: &TopicCatalog,
    topic: &CatalogTopic,
    partition: &ArchivedPartition,
) -> bool {
    let setting = |key: &str| -> Option<i64> {
        let found = topic.configs.iter().chain(&catalog.topic_defaults).find(|it| it.0 == key)?;
        found.1.parse::<i64>().ok().filter(|value| *value >= 0)
    };
    let age_ms = partition.first_timestamp_ms.map_or(0, |first| now_ms().saturating_sub(first));
    // The open segment counts towards the limit.
    let bytes = (partition.bytes as i64).saturating_add(setting("segment.bytes").unwrap_or(0));
    setting("retention.ms").is_some_and(|limit| age_ms > limit)
        || setting("retention.bytes").is_some_and(|limit| bytes >= limit)
}

/// One line for each partition with missing records, or one for a topic without any upload.
fn losses(topic: &CatalogTopic, partitions: &[ArchivedPartition]) -> Vec<String> {
    let name = &topic.name;
    if !is_tiered(topic) && partitions.iter().all(|it| it.bytes == 0) {
        let count: i64 =
            partitions.iter().flat_map(|it| &it.missing).map(|it| it.end - it.start).sum();
        let line = format!("{name} is not tiered: its {count} offset(s) were not uploaded");
        return Vec::from_iter((count > 0).then_some(line));
    }
    let ranges = partitions.iter().enumerate();
    let ranges = ranges.flat_map(|(index, it)| it.missing.iter().map(move |range| (index, range)));
    let line = |(index, range): (usize, &std::ops::Range<i64>)| {
        format!("{name}-{index}: offsets {} to {} were not uploaded", range.start, range.end - 1)
    };
    ranges.map(line).collect()
}

fn now_ms() -> i64 {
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
        Ok(Box::new(Batches(self.archive.read(&self.partitions[topic][partition], offset))))
    }

    fn finish(&self) -> Result<Vec<String>, ImportError> {
        Ok(self.archive.take_skipped())
    }
}

struct Batches<'a>(PartitionReader<'a>);

impl BatchReader for Batches<'_> {
    fn next_batch(&mut self) -> Result<Option<Bytes>, ImportError> {
        self.0.next_batch().map_err(|error| ImportError::Source(explain(error).into()))
    }
}
