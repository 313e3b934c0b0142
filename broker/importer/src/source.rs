//! What an import reads from.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::{Client, CopiedOffset};

use crate::error::ImportError;

/// Topics and group offsets that do not change while they are read.
pub trait Source: Sync {
    /// Everything that is to be imported.
    fn inventory(&self) -> &Inventory;

    /// Reads a partition from the batch that holds `offset`, or from the first batch after it.
    /// `topic` is an index into [`Inventory::topics`].
    fn open(
        &self,
        topic: usize,
        partition: usize,
        offset: i64,
    ) -> Result<Box<dyn BatchReader + '_>, ImportError>;

    /// Called after the copy and before the promotion. Returns the warnings that reading added.
    fn finish(&self) -> Result<Vec<String>, ImportError>;

    /// Sets the defaults that the topics inherit. Called before they are created, so that the cluster's
    /// retention never applies to them instead, and again after a transient error.
    fn set_defaults(&self, _cluster: &mut Client) -> Result<(), ImportError> {
        Ok(())
    }

    /// The report's line about a running group, which is then left alone. Without one, the import fails.
    fn skip_running_group(&self, _group: &str) -> Option<Remark> {
        None
    }

    /// Applies what the source has besides topics and groups. Called last before the promotion, and
    /// again after a transient error. Returns warnings.
    fn configure(&self, _cluster: &mut Client) -> Result<Vec<String>, ImportError> {
        Ok(Vec::new())
    }
}

/// A line of the report.
#[derive(Clone, Debug)]
pub enum Remark {
    /// See [`Inventory::notes`].
    Note(String),
    /// See [`Inventory::warnings`].
    Warning(String),
}

/// The batches of one partition in offset order, with any gaps.
pub trait BatchReader {
    /// Exactly one batch, or `None` at [`SourcePartition::end`].
    fn next_batch(&mut self) -> Result<Option<Bytes>, ImportError>;
}

/// The contents of a [`Source`].
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    pub topics: Vec<SourceTopic>,
    /// The committed offsets of each group, sorted by topic.
    pub group_offsets: BTreeMap<String, Vec<CopiedOffset>>,
    /// The dynamic configs of each group.
    pub group_configs: BTreeMap<String, BTreeMap<String, String>>,
    /// The first producer id that the source never handed out, or 0.
    pub next_producer_id: i64,
    /// What is known to be lost, or to differ from the source.
    pub warnings: Vec<String>,
    /// The warnings about each group's offsets, which apply only if the group gets them.
    pub group_warnings: BTreeMap<String, Vec<String>>,
    /// What else the operator should know.
    pub notes: Vec<String>,
    /// Whether the source itself reports the records that retention will delete.
    pub is_retention_checked: bool,
}

/// A topic of a [`Source`].
#[derive(Clone, Debug)]
pub struct SourceTopic {
    pub name: String,
    /// Identifies the topic and its contents in at most 512 bytes. An import resumes only into a
    /// topic that was created for the same identity.
    pub identity: String,
    pub replication: i16,
    pub configs: BTreeMap<String, String>,
    pub partitions: Vec<SourcePartition>,
}

/// A partition of a [`SourceTopic`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourcePartition {
    pub log_start: i64,
    /// The offset after the last batch; at least `log_start`.
    pub end: i64,
    /// The approximate size, for progress.
    pub bytes: u64,
    /// The timestamp of the first batch, if it is known.
    pub first_timestamp_ms: Option<i64>,
}

impl SourceTopic {
    /// The approximate size of all partitions.
    pub fn bytes(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.bytes).sum()
    }
}
