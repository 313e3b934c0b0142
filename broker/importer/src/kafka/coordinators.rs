//! Replays `__transaction_state` and `__consumer_offsets`.
//!
//! A transaction whose commit was decided has been acknowledged, although some of its markers may be
//! missing. It is completed here, as Kafka's coordinator would after a restart. Any other open
//! transaction is aborted when its topic is promoted.

use std::collections::BTreeMap;
use std::path::Path;

use group_coordinator::record::{OffsetValue, RecordKey};
use record::{BatchHeader, Decompressor, EndTxnMarker};
use transaction_coordinator::{Transaction, TransactionState};

use super::log_dirs::TopicPartition;
use super::partition_reader::{PartitionFiles, for_each_record};
use crate::error::ImportError;

pub(super) const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub(super) const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The transactions that were not complete when the cluster stopped.
#[derive(Default)]
pub(super) struct OpenTransactions {
    /// The commit markers that each partition may lack, without offsets.
    commits: BTreeMap<TopicPartition, Vec<Vec<u8>>>,
    /// The transactional ids of the transactions that will be aborted.
    pub undecided: Vec<String>,
}

impl OpenTransactions {
    /// Adds those of one partition of `__transaction_state`.
    pub fn load(&mut self, files: &PartitionFiles) -> Result<(), ImportError> {
        let mut open: BTreeMap<String, Transaction> = BTreeMap::new();
        let (mut reader, mut decompressor) =
            (files.read_from(files.log_start()), Decompressor::default());
        while let Some(batch) = reader.read()? {
            let replayed = for_each_record(&batch, 0, &mut decompressor, |_, key, value| {
                let Some(id) = transaction_coordinator::read_key(key)? else { return Ok(()) };
                let transaction = value.map(transaction_coordinator::read_value).transpose()?;
                let states = [TransactionState::Ongoing, TransactionState::PrepareCommit];
                match transaction.filter(|it| states.contains(&it.state)) {
                    Some(transaction) => open.insert(id.to_owned(), transaction),
                    None => open.remove(id),
                };
                Ok(())
            });
            replayed.map_err(|problem| ImportError::invalid(Path::new(&files.name), problem))?;
        }
        for (id, Transaction { producer, state, partitions, update_ms, .. }) in open {
            if state == TransactionState::Ongoing {
                self.undecided.push(id);
                continue;
            }
            let marker = EndTxnMarker { commit: true, coordinator_epoch: 0 };
            let marker =
                marker.batch(producer.id, producer.epoch, update_ms).expect("a marker is small");
            for (topic, indexes) in partitions.iter() {
                for index in indexes {
                    self.commits
                        .entry((topic.to_string(), *index))
                        .or_default()
                        .push(marker.clone());
                }
            }
        }
        Ok(())
    }

    /// Adds a partition's commit markers to its end. One that it already has is harmless.
    pub fn complete(&mut self, partition: &TopicPartition, files: &mut PartitionFiles) {
        for mut marker in self.commits.remove(partition).unwrap_or_default() {
            record::stamp(&mut marker, files.end(), 0);
            let header = BatchHeader::parse(&marker).expect("the marker was built here");
            files.markers.push((header, marker.into()));
        }
    }
}

/// A group, and a partition that it reads.
type OffsetKey = (String, TopicPartition);

/// The committed offsets in one partition of `__consumer_offsets`.
pub(super) fn read_offsets(
    files: &PartitionFiles,
) -> Result<Vec<(OffsetKey, OffsetValue)>, ImportError> {
    // Each value has the offset of its record: a transaction's commit loses to a later plain one.
    let mut committed: BTreeMap<OffsetKey, (i64, OffsetValue)> = BTreeMap::new();
    let mut pending: BTreeMap<i64, BTreeMap<OffsetKey, (i64, OffsetValue)>> = BTreeMap::new();
    let (mut reader, mut decompressor) =
        (files.read_from(files.log_start()), Decompressor::default());
    while let Some(batch) = reader.read()? {
        let header = batch.0;
        if let Some(marker) = EndTxnMarker::of(&batch.1) {
            let ended = pending.remove(&header.producer_id).filter(|_| marker.commit);
            for (key, value) in ended.unwrap_or_default() {
                if committed.get(&key).is_none_or(|(at, _)| *at < value.0) {
                    committed.insert(key, value);
                }
            }
        }
        let replayed = for_each_record(&batch, 0, &mut decompressor, |at, key, value| {
            let RecordKey::Offset { group, topic, partition } = RecordKey::read(key)? else {
                return Ok(());
            };
            let key = (group.to_owned(), (topic.to_owned(), partition));
            match value.map(OffsetValue::read).transpose()? {
                Some(value) if header.is_transactional() => {
                    pending.entry(header.producer_id).or_default().insert(key, (at, value));
                }
                Some(value) => drop(committed.insert(key, (at, value))),
                None => {
                    committed.remove(&key);
                    pending.values_mut().for_each(|offsets| drop(offsets.remove(&key)));
                }
            }
            Ok(())
        });
        replayed.map_err(|problem| ImportError::invalid(Path::new(&files.name), problem))?;
    }
    Ok(committed.into_iter().map(|(key, (_, value))| (key, value)).collect())
}
