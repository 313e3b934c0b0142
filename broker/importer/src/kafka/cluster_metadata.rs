//! Replays the KRaft metadata log from its newest snapshot (KIP-630, KIP-631).
//!
//! Records are flexible structures whose leading fields have not changed between versions. Only
//! those fields and a few tags are read; other record types are skipped.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use coordinator_core::RecordError;
use coordinator_core::fields::FieldReader;
use record::Decompressor;

use super::log_dirs::{ReplicaDir, list};
use super::partition_reader::for_each_record;
use super::replica_log::ReplicaLog;
use super::segment_file::{Batch, Found, SegmentFile};
use crate::error::ImportError;

/// The topic name of the metadata log's directory.
pub(super) const METADATA_TOPIC: &str = "__cluster_metadata";

pub(super) const TOPIC_RESOURCE: i8 = 2;
pub(super) const BROKER_RESOURCE: i8 = 4;
pub(super) const CLIENT_METRICS_RESOURCE: i8 = 16;
pub(super) const GROUP_RESOURCE: i8 = 32;

const WHAT: &str = "a metadata record";
const TOPIC: u32 = 2;
const PARTITION: u32 = 3;
const CONFIG: u32 = 4;
const PARTITION_CHANGE: u32 = 5;
const REMOVE_TOPIC: u32 = 9;
const DELEGATION_TOKEN: u32 = 10;
const SCRAM_CREDENTIAL: u32 = 11;
const CLIENT_QUOTA: u32 = 14;
const PRODUCER_IDS: u32 = 15;
const ACL: u32 = 18;
const REMOVE_ACL: u32 = 19;
const BEGIN_TRANSACTION: u32 = 23;
const END_TRANSACTION: u32 = 24;
const ABORT_TRANSACTION: u32 = 25;

pub(super) type Id = [u8; 16];

#[derive(Clone, Debug, Default)]
pub(super) struct KafkaPartition {
    pub replicas: Vec<i32>,
    /// The replicas that a reassignment was adding.
    pub adding: Vec<i32>,
    pub in_sync: Vec<i32>,
    /// The eligible leader replicas (KIP-966), which have every committed record.
    pub eligible: Vec<i32>,
    /// The last broker that led the partition, or -1.
    pub last_leader: i32,
    /// An upper bound on the leader epoch.
    pub leader_epoch: i32,
}

#[derive(Clone, Debug, Default)]
pub(super) struct KafkaTopic {
    pub name: String,
    pub partitions: BTreeMap<i32, KafkaPartition>,
}

/// The parts of a cluster's metadata that an import uses or reports.
#[derive(Clone, Debug, Default)]
pub(super) struct ClusterMetadata {
    pub topics: BTreeMap<Id, KafkaTopic>,
    /// By resource type and name.
    pub configs: BTreeMap<(i8, String), BTreeMap<String, String>>,
    pub next_producer_id: i64,
    pub acls: BTreeSet<Id>,
    /// The other kinds of security records that were seen.
    pub security: BTreeSet<&'static str>,
    /// The state before the open metadata transaction (KIP-868).
    before_transaction: Option<Box<ClusterMetadata>>,
}

/// One node's copy of the metadata log.
struct MetadataLog {
    log: ReplicaLog,
    /// The epoch, end offset and path of the newest snapshot.
    snapshot: Option<(i32, i64, PathBuf)>,
}

impl ClusterMetadata {
    /// Reads the most recent copy of the log that is intact.
    pub fn read(
        dirs: &[ReplicaDir],
        warnings: &mut Vec<String>,
    ) -> Result<ClusterMetadata, ImportError> {
        let mut logs = dirs.iter().map(MetadataLog::open).collect::<Result<Vec<_>, _>>()?;
        logs.sort_by_key(|log| Reverse(log.recency()));
        let mut failed = None;
        for log in &logs {
            match log.replay() {
                Ok(metadata) => {
                    let dir = log.log.dir.display();
                    warnings.extend(
                        failed.map(|error| format!("{error}; used the copy in {dir} instead")),
                    );
                    return Ok(metadata);
                }
                // Skipping corrupt metadata is not an option, so the error must not suggest it.
                Err(ImportError::Corrupt { path, position, problem }) => {
                    let problem = format!("the metadata is corrupt at byte {position} ({problem})");
                    failed.get_or_insert(ImportError::Invalid { path, problem });
                }
                Err(error) => drop(failed.get_or_insert(error)),
            }
        }
        Err(failed.unwrap_or(ImportError::NoMetadata))
    }

    pub fn configs_of(&self, kind: i8, name: &str) -> BTreeMap<String, String> {
        self.configs.get(&(kind, name.to_owned())).cloned().unwrap_or_default()
    }

    fn apply(&mut self, value: &[u8]) -> Result<(), RecordError> {
        let mut fields = FieldReader::new(WHAT, value);
        let (_frame_version, kind, version) =
            (fields.varint()?, fields.varint()?, fields.varint()?);
        match kind {
            TOPIC => {
                let name = fields.compact_string()?.to_owned();
                self.topics
                    .insert(fields.array()?, KafkaTopic { name, partitions: BTreeMap::new() });
            }
            PARTITION | PARTITION_CHANGE => {
                let (index, topic): (i32, Id) = (fields.i32()?, fields.array()?);
                let Some(topic) = self.topics.get_mut(&topic) else { return Ok(()) };
                let partition = topic.partitions.entry(index).or_default();
                match kind {
                    PARTITION => *partition = KafkaPartition::read(&mut fields, version)?,
                    _ => partition.change(&mut fields)?,
                }
            }
            REMOVE_TOPIC => {
                if let Some(topic) = self.topics.remove(&fields.array::<16>()?) {
                    self.configs.remove(&(TOPIC_RESOURCE, topic.name));
                }
            }
            CONFIG => {
                let resource = (fields.i8()?, fields.compact_string()?.to_owned());
                let (configs, key) =
                    (self.configs.entry(resource).or_default(), fields.compact_string()?);
                match fields.compact_nullable_string()? {
                    Some(value) => configs.insert(key.to_owned(), value.to_owned()),
                    None => configs.remove(key),
                };
            }
            PRODUCER_IDS => {
                let (_broker, _broker_epoch) = (fields.i32()?, fields.i64()?);
                self.next_producer_id = fields.i64()?;
            }
            ACL => _ = self.acls.insert(fields.array()?),
            REMOVE_ACL => _ = self.acls.remove(&fields.array::<16>()?),
            SCRAM_CREDENTIAL => _ = self.security.insert("SCRAM credentials"),
            DELEGATION_TOKEN => _ = self.security.insert("delegation tokens"),
            CLIENT_QUOTA => _ = self.security.insert("quotas"),
            BEGIN_TRANSACTION => {
                self.abort_transaction();
                self.before_transaction = Some(Box::new(self.clone()));
            }
            END_TRANSACTION => self.before_transaction = None,
            ABORT_TRANSACTION => self.abort_transaction(),
            _ => {}
        }
        Ok(())
    }

    fn abort_transaction(&mut self) {
        if let Some(before) = self.before_transaction.take() {
            *self = *before;
        }
    }
}

fn brokers(fields: &mut FieldReader<'_>) -> Result<Vec<i32>, RecordError> {
    (0..fields.nullable_length(true)?.unwrap_or(0)).map(|_| fields.i32()).collect()
}

impl KafkaPartition {
    fn read(fields: &mut FieldReader<'_>, version: u32) -> Result<KafkaPartition, RecordError> {
        let (replicas, in_sync) = (brokers(fields)?, brokers(fields)?);
        let (_removing, adding) = (brokers(fields)?, brokers(fields)?);
        let (mut last_leader, leader_epoch, _epoch) = (fields.i32()?, fields.i32()?, fields.i32()?);
        if version >= 1 {
            let _directories: Vec<Id> = fields.compact_array(|it| it.array())?;
        }
        let mut eligible = Vec::new();
        fields.tags(|tag, bytes| {
            let mut field = FieldReader::new(WHAT, bytes);
            match tag {
                1 => eligible = brokers(&mut field)?,
                // `LastKnownElr` begins with the last leader of a partition that has none.
                2 if last_leader < 0 => {
                    last_leader = brokers(&mut field)?.first().copied().unwrap_or(-1)
                }
                _ => {}
            }
            Ok(())
        })?;
        Ok(KafkaPartition { replicas, adding, in_sync, eligible, last_leader, leader_epoch })
    }

    fn change(&mut self, fields: &mut FieldReader<'_>) -> Result<(), RecordError> {
        fields.tags(|tag, bytes| {
            let mut field = FieldReader::new(WHAT, bytes);
            match tag {
                0 => self.in_sync = brokers(&mut field)?,
                1 => {
                    self.leader_epoch = self.leader_epoch.saturating_add(1);
                    self.last_leader =
                        Some(field.i32()?).filter(|id| *id >= 0).unwrap_or(self.last_leader);
                }
                2 => self.replicas = brokers(&mut field)?,
                4 => self.adding = brokers(&mut field)?,
                6 => self.eligible = brokers(&mut field)?,
                _ => {}
            }
            Ok(())
        })
    }
}

impl MetadataLog {
    fn open(dir: &ReplicaDir) -> Result<MetadataLog, ImportError> {
        let snapshots = list(&dir.path)?.into_iter().filter_map(|(name, path)| {
            let (end, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
            Some((epoch.parse().ok()?, end.parse().ok()?, path))
        });
        // A snapshot at offset 0 holds bootstrap records that the log repeats.
        let snapshot = snapshots.max().filter(|(_, end, _)| *end > 0);
        Ok(MetadataLog { log: ReplicaLog::open(&dir.path)?, snapshot })
    }

    /// Raft's order of logs: by the last epoch, then by length.
    fn recency(&self) -> (i32, i64) {
        let snapshot = self.snapshot.as_ref().map_or((0, 0), |(epoch, end, _)| (*epoch, *end));
        snapshot.max((self.log.last_epoch.unwrap_or(0), self.log.end))
    }

    fn replay(&self) -> Result<ClusterMetadata, ImportError> {
        let (mut metadata, mut decompressor) =
            (ClusterMetadata::default(), Decompressor::default());
        let mut apply = |batch: &Batch, from: i64| {
            for_each_record(batch, from, &mut decompressor, |_, _, value| {
                metadata.apply(value.unwrap_or_default())
            })
            .map_err(|problem| ImportError::invalid(&self.log.dir, problem))
        };
        let mut offset = 0;
        if let Some((_, end, path)) = &self.snapshot {
            let mut file = SegmentFile::open(path, 0..i64::MAX)?;
            let mut has_footer = false;
            while let Found::Batch(header) = file.peek()? {
                has_footer = header.is_control() && header.base_offset > 0;
                apply(&file.take(header), 0)?;
            }
            if !has_footer {
                return Err(file.corruption("the snapshot has no footer".to_owned()));
            }
            offset = *end;
        }
        let mut reader = self.log.read_from(offset);
        while let Some(batch) = reader.next_batch()? {
            if batch.0.base_offset > offset {
                break;
            }
            apply(&batch, offset)?;
            offset = batch.0.next_offset();
        }
        if offset < self.log.end || offset == 0 {
            return Err(ImportError::invalid(
                &self.log.dir,
                format!("the metadata at offset {offset} is missing"),
            ));
        }
        metadata.abort_transaction();
        Ok(metadata)
    }
}
