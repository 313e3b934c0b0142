//! The data directories of a Kafka cluster as the source of an import.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use client::CopiedOffset;

use super::cluster_metadata::{
    BROKER_RESOURCE, CLIENT_METRICS_RESOURCE, ClusterMetadata, GROUP_RESOURCE, Id, KafkaTopic,
    METADATA_TOPIC, TOPIC_RESOURCE,
};
use super::coordinators::{OFFSETS_TOPIC, OpenTransactions, TRANSACTIONS_TOPIC, read_offsets};
use super::log_dirs::{LogDirs, read_properties};
use super::partition_reader::PartitionFiles;
use super::replica_choice::choose;
use super::topic_configs::{inherited, topic_configs};
use crate::error::{ImportError, listed};
use crate::source::{BatchReader, Inventory, Source, SourcePartition, SourceTopic};

const SHARE_TOPIC: &str = "__share_group_state";
/// Topics that hold the state of Kafka's brokers rather than the records of applications.
const INTERNAL_TOPICS: [&str; 4] =
    [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_TOPIC, "__remote_log_metadata"];

/// What to read.
#[derive(Clone, Debug, Default)]
pub struct KafkaOptions {
    /// Log directories, or directories above them.
    pub dirs: Vec<PathBuf>,
    /// The topics to import; all if empty.
    pub topics: Vec<String>,
    pub excluded_topics: Vec<String>,
    /// A broker's `server.properties`, for the defaults that topics inherited.
    pub broker_config: Option<PathBuf>,
    pub skips_groups: bool,
    /// Partitions without a replica are imported empty, and corrupt records are skipped.
    pub allows_data_loss: bool,
}

/// The data directories of a stopped Kafka cluster.
pub struct KafkaSource {
    inventory: Inventory,
    dirs: LogDirs,
    /// By topic and partition, like the inventory.
    files: Vec<Vec<PartitionFiles>>,
}

/// The state while a [`KafkaSource`] is being opened.
struct Survey<'a> {
    options: &'a KafkaOptions,
    metadata: &'a ClusterMetadata,
    /// Loses each partition that has been looked at.
    dirs: LogDirs,
    transactions: OpenTransactions,
    /// The partitions without a replica.
    missing: Vec<String>,
    inventory: Inventory,
}

impl KafkaSource {
    /// Reads the metadata, the coordinators' logs and the end of every replica.
    pub fn open(options: &KafkaOptions) -> Result<KafkaSource, ImportError> {
        let (mut dirs, mut inventory) = (LogDirs::find(&options.dirs)?, Inventory::default());
        let metadata_dirs =
            dirs.replicas.remove(&(METADATA_TOPIC.to_owned(), 0)).unwrap_or_default();
        let metadata = &ClusterMetadata::read(&metadata_dirs, &mut inventory.warnings)?;
        let by_name: BTreeMap<&str, _> =
            metadata.topics.iter().map(|it| (it.1.name.as_str(), it)).collect();
        let is_user_topic =
            |name: &str| by_name.contains_key(name) && !INTERNAL_TOPICS.contains(&name);
        if let Some(name) =
            options.topics.iter().chain(&options.excluded_topics).find(|it| !is_user_topic(it))
        {
            return Err(ImportError::UnknownTopic { name: name.clone() });
        }
        let mut selected = by_name.clone();
        selected.retain(|name, _| {
            let is_in = |names: &[String]| names.iter().any(|it| it == name);
            is_user_topic(name)
                && (options.topics.is_empty() || is_in(&options.topics))
                && !is_in(&options.excluded_topics)
        });
        let mut broker_configs =
            options.broker_config.as_deref().map(read_properties).transpose()?.unwrap_or_default();
        broker_configs.extend(metadata.configs_of(BROKER_RESOURCE, ""));
        let inherited = inherited(&broker_configs);

        inventory.next_producer_id = metadata.next_producer_id;
        let (transactions, missing) = Default::default();
        let mut survey = Survey { options, metadata, dirs, transactions, missing, inventory };
        if let Some((id, topic)) = by_name.get(TRANSACTIONS_TOPIC) {
            for files in survey.partitions_of(id, topic, true)? {
                survey.transactions.load(&files)?;
                survey.inventory.warnings.extend(files.take_warnings());
            }
        }
        let files = selected.values().map(|(id, topic)| survey.add_topic(id, topic, &inherited));
        let files = files.collect::<Result<_, _>>()?;
        if let Some((id, topic)) = by_name.get(OFFSETS_TOPIC).filter(|_| !options.skips_groups) {
            let partitions = survey.partitions_of(id, topic, true)?;
            partitions.iter().try_for_each(|files| survey.add_offsets(files, &selected))?;
        }
        if !survey.missing.is_empty() && !options.allows_data_loss {
            return Err(ImportError::NoReplica { partitions: survey.missing });
        }
        survey.add_group_configs();
        survey.list_omissions(&by_name.into_keys().collect());
        Ok(KafkaSource { inventory: survey.inventory, dirs: survey.dirs, files })
    }
}

impl Survey<'_> {
    fn partitions_of(
        &mut self,
        id: &Id,
        topic: &KafkaTopic,
        is_compacted: bool,
    ) -> Result<Vec<PartitionFiles>, ImportError> {
        let (id, mut all) = (URL_SAFE_NO_PAD.encode(id), Vec::new());
        // Kafka numbers the partitions of a topic from 0 without gaps.
        for (index, partition) in (0..).zip(topic.partitions.values()) {
            let (key, name) = ((topic.name.clone(), index), format!("{}-{index}", topic.name));
            let mut dirs = Vec::new();
            for dir in self.dirs.replicas.remove(&key).unwrap_or_default() {
                if dir.is_of_topic(&id)? {
                    dirs.push(dir);
                }
            }
            let replicas = choose(&name, partition, dirs, &mut self.inventory.warnings)?;
            if replicas.is_empty() {
                self.missing.push(format!("{name} (on brokers {:?})", partition.replicas));
            }
            let (markers, warnings) = Default::default();
            let allows_loss = self.options.allows_data_loss;
            let mut files =
                PartitionFiles { name, replicas, is_compacted, allows_loss, markers, warnings };
            self.transactions.complete(&key, &mut files);
            all.push(files);
        }
        Ok(all)
    }

    fn add_topic(
        &mut self,
        id: &Id,
        topic: &KafkaTopic,
        inherited: &BTreeMap<String, String>,
    ) -> Result<Vec<PartitionFiles>, ImportError> {
        let own = self.metadata.configs_of(TOPIC_RESOURCE, &topic.name);
        let configs = topic_configs(&topic.name, inherited, own, &mut self.inventory.warnings);
        let is_compacted = configs.get("cleanup.policy").is_some_and(|it| it.contains("compact"));
        let files = self.partitions_of(id, topic, is_compacted)?;
        let partitions: Vec<_> = files.iter().map(describe).collect();
        let ends: Vec<u8> = partitions.iter().flat_map(|it| it.end.to_be_bytes()).collect();
        let (cluster, id) = (&self.dirs.cluster_id, URL_SAFE_NO_PAD.encode(id));
        let identity =
            format!("kafka cluster {cluster} topic {id} ends {:08x}", record::crc32c(&ends));
        let replicas =
            topic.partitions.values().map(|it| it.replicas.len().saturating_sub(it.adding.len()));
        let replication = replicas.max().and_then(|count| count.try_into().ok()).unwrap_or(1);
        let name = topic.name.clone();
        self.inventory.topics.push(SourceTopic {
            name,
            identity,
            replication,
            configs,
            partitions,
        });
        Ok(files)
    }

    fn add_offsets(
        &mut self,
        files: &PartitionFiles,
        topics: &BTreeMap<&str, (&Id, &KafkaTopic)>,
    ) -> Result<(), ImportError> {
        for ((group, (topic, partition)), value) in read_offsets(files)? {
            let is_current = topics.get(topic.as_str()).is_some_and(|(id, topic)| {
                [**id, Id::default()].contains(&value.topic_id)
                    && topic.partitions.contains_key(&partition)
            });
            if is_current {
                let metadata = value.metadata.as_deref().unwrap_or_default().to_owned();
                let offset = CopiedOffset { topic, partition, offset: value.offset, metadata };
                self.inventory.group_offsets.entry(group).or_default().push(offset);
            }
        }
        self.inventory.warnings.extend(files.take_warnings());
        Ok(())
    }

    fn add_group_configs(&mut self) {
        for ((kind, group), configs) in &self.metadata.configs {
            if *kind == GROUP_RESOURCE && !configs.is_empty() && !self.options.skips_groups {
                self.inventory.group_configs.insert(group.clone(), configs.clone());
            }
        }
    }

    fn list_omissions(&mut self, known_topics: &BTreeSet<&str>) {
        let metadata = self.metadata;
        let keys_of = |wanted: i8| {
            let configs = metadata.configs.iter().filter(|((kind, _), _)| *kind == wanted);
            configs.flat_map(|(_, configs)| configs.keys().cloned()).collect::<BTreeSet<_>>()
        };
        let unknown =
            self.dirs.replicas.keys().filter(|(topic, _)| !known_topics.contains(topic.as_str()));
        let lists = [
            ("partitions without a replica, which are empty", std::mem::take(&mut self.missing)),
            (
                "directories of topics that the metadata lacks",
                unknown.map(|(topic, index)| format!("{topic}-{index}")).collect(),
            ),
            (
                "open transactions, which are aborted",
                std::mem::take(&mut self.transactions.undecided),
            ),
            ("dynamic broker configs", keys_of(BROKER_RESOURCE).into_iter().collect()),
        ];
        let lists = lists.iter().filter(|(_, items)| !items.is_empty());
        let mut omitted: Vec<_> =
            lists.map(|(what, items)| format!("{what}: {}", listed(items))).collect();
        omitted
            .extend((!metadata.acls.is_empty()).then(|| format!("{} ACL(s)", metadata.acls.len())));
        omitted.extend(metadata.security.iter().map(ToString::to_string));
        let has_subscriptions = !keys_of(CLIENT_METRICS_RESOURCE).is_empty();
        omitted.extend(has_subscriptions.then(|| "subscriptions to client metrics".to_owned()));
        omitted.extend(
            known_topics.contains(SHARE_TOPIC).then(|| "the positions of share groups".to_owned()),
        );
        self.inventory.warnings.extend(omitted.iter().map(|what| format!("not imported: {what}")));
    }
}

fn describe(files: &PartitionFiles) -> SourcePartition {
    let (log_start, chosen) = (files.log_start(), files.replicas.first());
    // Corruption is dealt with when the partition is copied.
    let first = chosen.and_then(|it| it.log.read_from(log_start).next_batch().ok()?);
    SourcePartition {
        log_start,
        end: files.end(),
        bytes: chosen.map_or(0, |it| it.log.bytes()),
        first_timestamp_ms: first.map(|(header, _)| header.max_timestamp),
    }
}

impl Source for KafkaSource {
    fn inventory(&self) -> &Inventory {
        &self.inventory
    }

    fn open(
        &self,
        topic: usize,
        partition: usize,
        offset: i64,
    ) -> Result<Box<dyn BatchReader + '_>, ImportError> {
        Ok(Box::new(self.files[topic][partition].read_from(offset)))
    }

    fn finish(&self) -> Result<Vec<String>, ImportError> {
        self.dirs.check_stopped()?;
        Ok(self.files.iter().flatten().flat_map(PartitionFiles::take_warnings).collect())
    }
}
