//! Decides which partitions one checkpoint visits, and passes their states to the checkpoint file.
//!
//! Lives on: every shard, under the maintenance lock. A checkpoint normally visits the partitions
//! whose change marks are set (`local_store::checkpoint::Tracked`) and appends to the journal. A
//! *sweep* visits all partitions and removes every other log; it still writes only what differs.
//! The first checkpoint after a start, a failure or a change of the format version is a sweep, and
//! so is one that rewrites the journal.
//!
//! The metadata image is the journal's history: one snapshot, then the entries of the metadata log.
//! Before format version 5 is finalized there is no journal, and every checkpoint is written whole.
//!
//! Invariant: a partition whose mark is clear has its current state in the last checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;

use context::checkpoint_path;
use local_store::checkpoint::{Checkpoint, CheckpointError, CheckpointWriter, LogCheckpoint};
use metadata::{FormatVersion, METADATA_SHARD, PartitionId, TopicId, encode_records};
use runtime::Mutant;
use runtime::task::{self, yield_if_slice_used};

use crate::checkpoint::checkpointer::Checkpointer;
use crate::format::checkpoint::log_name;
use crate::hooks::cluster_events::MetadataChanges;
use crate::partitions::partition::Partition;

enum Destination {
    Whole(BTreeMap<String, LogCheckpoint>),
    Journal(Box<CheckpointWriter>),
}

/// One checkpoint in progress. If it is dropped before its end, the next one is a sweep.
pub(crate) struct CheckpointUpdate<'a> {
    checkpointer: &'a Checkpointer,
    destination: Destination,
    is_sweep: bool,
    /// The format version of all its entries.
    pub format: FormatVersion,
    /// The partitions to visit, including those that this shard no longer owns.
    ids: BTreeSet<PartitionId>,
    /// The index of the metadata, and its snapshot unless the journal has it.
    pub snapshot: Option<(u64, Option<Vec<u8>>)>,
    /// What the journal needs to reach the index of the metadata.
    pub metadata: Option<MetadataChanges>,
}

impl<'a> CheckpointUpdate<'a> {
    /// Begins a checkpoint of the current metadata.
    pub async fn begin(
        checkpointer: &'a Checkpointer,
        is_sweep: bool,
    ) -> Result<CheckpointUpdate<'a>, CheckpointError> {
        let mut update = CheckpointUpdate {
            checkpointer,
            destination: Destination::Whole(BTreeMap::new()),
            is_sweep: true,
            format: checkpointer.images.current().format_version(),
            ids: BTreeSet::new(),
            snapshot: None,
            metadata: None,
        };
        let has_metadata = checkpointer.shard.id == METADATA_SHARD;
        if update.format < FormatVersion::V5 {
            let snapshot = has_metadata.then(|| checkpointer.events.wired().metadata_snapshot());
            update.snapshot = snapshot.map(|(index, records)| (index, Some(records)));
            return Ok(update);
        }
        let kept = checkpointer.state.writer.take();
        let is_reopened = kept.is_none();
        let mut writer = match kept {
            Some(writer) => writer,
            None => Box::new(CheckpointWriter::open(&update.path()).await?),
        };
        if writer.is_rewrite_due() {
            writer.begin_rewrite();
        }
        update.metadata = has_metadata
            .then(|| checkpointer.events.wired().metadata_changes(writer.history_index()));
        if update.metadata.as_ref().is_some_and(|changes| changes.entries.is_none()) {
            writer.begin_rewrite();
        }
        update.snapshot = update.metadata.as_ref().map(|changes| (changes.index, None));
        // A new format version adds fields to the entries of unchanged partitions too.
        let is_new_format = checkpointer.state.format.get() != Some(update.format);
        update.is_sweep = is_sweep || is_reopened || is_new_format || writer.is_rewriting();
        update.destination = Destination::Journal(writer);
        Ok(update)
    }

    fn path(&self) -> PathBuf {
        checkpoint_path(&self.checkpointer.shard.node.config.data_dir, self.checkpointer.shard.id.0)
    }

    /// Makes the checkpoint visit a partition even if it has not changed.
    pub fn include(&mut self, id: PartitionId) {
        self.ids.insert(id);
    }

    /// Takes the change marks, and returns the partitions to visit that have a log to record.
    pub async fn partitions(&mut self) -> Vec<Rc<Partition>> {
        let changes = &self.checkpointer.changes;
        self.is_sweep |= changes.take_incomplete();
        // No await in this loop: a mark that is dropped from the list would never return to it.
        let marked: Vec<_> = changes.take().collect();
        for ((topic, index), mark) in marked {
            let id = PartitionId { topic: TopicId(topic), index };
            self.ids.insert(id);
            let is_owned = |mark| {
                self.checkpointer.partitions.get(id).is_some_and(|it| Rc::ptr_eq(&it.mark, mark))
            };
            // A partition that exists outside the shard's table may yet be added to it.
            if let Some(mark) = mark.as_ref().filter(|mark| !is_owned(mark)) {
                mark.set();
            }
            yield_if_slice_used().await;
        }
        if self.is_sweep {
            for id in self.checkpointer.partitions.ids() {
                self.ids.insert(id);
                yield_if_slice_used().await;
            }
        }
        metadata::visits::record(self.ids.len());
        let mut partitions = Vec::new();
        for id in &self.ids {
            let partition = self.checkpointer.partitions.get(*id);
            partitions.extend(partition.filter(|it| it.is_checkpointed()));
            yield_if_slice_used().await;
        }
        partitions
    }

    /// Records the state of a log.
    pub async fn put(&mut self, name: String, log: LogCheckpoint) -> Result<(), CheckpointError> {
        match &mut self.destination {
            Destination::Whole(logs) => _ = logs.insert(name, log),
            Destination::Journal(writer) => writer.put(&name, &log).await?,
        }
        Ok(())
    }

    /// Whether [`CheckpointUpdate::put`] was called for this log.
    pub fn has(&self, name: &str) -> bool {
        match &self.destination {
            Destination::Whole(logs) => logs.contains_key(name),
            Destination::Journal(writer) => writer.was_given(name),
        }
    }

    /// Removes the visited logs that got no state, and makes the checkpoint durable. `head` has the
    /// replay position and the owners.
    pub async fn store(&mut self, head: Checkpoint) -> Result<(), CheckpointError> {
        let path = self.path();
        let writer = match &mut self.destination {
            Destination::Journal(writer) => writer,
            Destination::Whole(logs) => {
                return Checkpoint { logs: std::mem::take(logs), ..head }.store(&path).await;
            }
        };
        if self.is_sweep {
            writer.remove_others().await?;
        } else if !Mutant::RemovedLogStaysCheckpointed.is_on() {
            for name in self.ids.iter().map(|id| log_name(*id)) {
                if !writer.was_given(&name) {
                    writer.remove(&name).await?;
                }
                yield_if_slice_used().await;
            }
        }
        match &self.metadata {
            None => {}
            Some(MetadataChanges { entries: Some(entries), .. }) => {
                for (index, payload) in entries {
                    writer.push_history(*index, payload).await?;
                }
            }
            Some(MetadataChanges { index, image, entries: None }) => {
                let image = image.clone();
                let records = task::blocking(move || encode_records(&image.to_records())).await;
                writer.push_history(*index, &records).await?;
            }
        }
        writer.commit(&head).await
    }

    /// Ends a checkpoint whose partitions all have correct marks again.
    pub fn finish(self) {
        self.checkpointer.state.format.set(Some(self.format));
        if let Destination::Journal(writer) = self.destination {
            self.checkpointer.state.writer.set(Some(writer));
        }
    }
}
