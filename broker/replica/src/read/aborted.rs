//! Finds aborted transactions: for a `read_committed` fetch, and for batches copied from a replica.
//!
//! Lives on: the shard that owns the partition. Recent aborts are in memory, older ones in the
//! transaction indexes of the segments or of the spill log. If those cannot be read, another
//! replica is asked. A read without transactional batches needs no lookup, and one that reaches a
//! transaction whose outcome is lost ends before it.
//!
//! Invariant: in a compacted partition, batches and their outcomes come from the same replica. One
//! that has removed an aborted batch need not list its transaction, and another may still have the
//! batch. Such a read gets a retriable error until the local segment is repaired. For the same
//! reason, a fetch starts again if the segments are rewritten before its lookup ends.

use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;
use local_store::log::AbortedTransaction;
use metadata::PartitionId;
use record::BatchHeader;

use crate::handles::backlog::Backlog;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::read::fallback::OtherSources;
use crate::read::part::{AbortQuery, Read, ReadError, ReadOutcome};
use crate::read::segment_errors::SegmentErrors;

/// Looks up aborted transactions.
pub struct AbortLookup {
    pub(crate) partitions: Partitions,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) segment_errors: Rc<SegmentErrors>,
    pub(crate) read_fallback: OtherSources,
}

impl AbortLookup {
    /// Sets the aborted transactions that have a batch in `read`, which was read from `offset` on.
    /// Shortens the read if only its first batches have known outcomes.
    ///
    /// Others are left out: a consumer skips a producer's batches until it sees the abort marker,
    /// which may be missing from records that another replica has supplied and compacted.
    pub(crate) async fn for_fetch(
        &self,
        partition: &Partition,
        offset: i64,
        read: &mut Read,
    ) -> Result<(), ReadError> {
        let batches = read.records.iter().flat_map(headers);
        let mut batches: Vec<_> = batches.filter(BatchHeader::is_transactional).collect();
        let Some(query) = AbortQuery::for_batches(offset, &batches) else { return Ok(()) };
        let mut found = self.on_any_replica(partition, query).await;
        let mut aborted = loop {
            let failed = match found {
                Err(failed @ (ReadError::Corrupt | ReadError::Storage)) => failed,
                found => break found?,
            };
            // The next fetch continues after this half, so a consumer reaches the exact offset.
            let half = batches.len() / 2;
            truncate(read, batches[half].base_offset);
            batches.truncate(half);
            found = match AbortQuery::for_batches(offset, &batches) {
                Some(query) => self.in_replica(partition, &query).await.map_err(|_| failed),
                None if read.bytes > 0 => Ok(Vec::new()),
                None => return Err(failed),
            };
        };
        let present: BTreeSet<_> =
            batches.iter().map(|it| (it.producer_id, it.base_offset)).collect();
        aborted.retain(|it| {
            let mut own = present.range((it.producer_id, it.first_offset)..);
            own.next().is_some_and(|batch| *batch <= (it.producer_id, it.last_offset))
        });
        read.aborted = aborted;
        Ok(())
    }

    /// Serves a query about this replica's batches, from another replica if necessary.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn on_any_replica(
        &self,
        partition: &Partition,
        query: AbortQuery,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        match self.in_replica(partition, &query).await {
            Err(failed @ (ReadError::Corrupt | ReadError::Storage)) => {
                let found = self.read_fallback.aborted(partition.id, query, failed).await?;
                check_not_compacted(partition).map(|()| found)
            }
            found => found,
        }
    }

    /// Serves another replica's query from this replica alone.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn for_peer(
        &self,
        id: PartitionId,
        query: &AbortQuery,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let partition =
            self.partitions.get(id).filter(|partition| !partition.files.are_resetting());
        let partition = partition.ok_or(ReadError::UnknownPartition)?;
        let found = self.in_replica(&partition, query).await?;
        if query.must_be_stable {
            // The other replica may never have been compacted, if the topic's policy has changed.
            check_not_compacted(&partition)?;
        }
        Ok(found)
    }

    /// Serves a query from this replica alone.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn in_replica(
        &self,
        partition: &Partition,
        query: &AbortQuery,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let offsets = &query.offsets;
        let (listed, listed_from) = {
            let state = partition.state.borrow();
            let known = if query.must_be_stable {
                state.last_stable_offset()
            } else {
                state.high_watermark()
            };
            if known < offsets.end {
                return Err(ReadError::NotAvailable);
            }
            (state.transactions().overlapping(offsets.clone()), state.transactions().listed_from())
        };
        if offsets.start >= listed_from {
            return Ok(listed);
        }
        let (log, was_offline) = (partition.flush_log(), partition.is_offline());
        if log.end_offset() < listed_from {
            // A new spill log is still being filled.
            return Err(ReadError::Storage);
        }
        let mut found = match log.aborted_transactions(offsets.start, offsets.end).await {
            _ if !Rc::ptr_eq(&log, &partition.flush_log()) => return Err(ReadError::Storage),
            Ok(found) if offsets.start >= log.log_start_offset() => found,
            _ if was_offline => return Err(ReadError::Storage),
            Ok(_) => {
                partition.follow_log_start();
                return Err(ReadError::OutOfRange);
            }
            Err(error) => {
                // An index rebuild waits for a flush, which may be a checkpoint interval away. The
                // lookup does not flush, so that reads never wait for the maintenance lock.
                if error.is_deferred_roll() {
                    self.backlog.request_flush();
                }
                return Err(self.segment_errors.report(partition, &error));
            }
        };
        found.retain(|aborted| aborted.last_offset < listed_from);
        found.extend(listed);
        Ok(found)
    }
}

/// Checks that this replica's lookups cover `batches`, which another replica has supplied.
///
/// # Errors
/// [`ReadError::Storage`] if they may not.
pub fn check_outcomes_known(partition: &Partition, batches: &Bytes) -> Result<(), ReadError> {
    match has_transactions(batches) {
        true => check_not_compacted(partition),
        false => Ok(()),
    }
}

pub(super) fn has_transactions(batches: &Bytes) -> bool {
    headers(batches).any(|batch| batch.is_transactional())
}

fn check_not_compacted(partition: &Partition) -> Result<(), ReadError> {
    let log = partition.log_summary();
    // The topic may have been compacted before its policy changed.
    match log.is_compacted || partition.compacted_or_purged_end() > log.start_offset {
        true => Err(ReadError::Storage),
        false => Ok(()),
    }
}

fn headers(records: &Bytes) -> impl Iterator<Item = BatchHeader> {
    record::batches(records).map_while(Result::ok).map(|batch| batch.header)
}

/// Drops the batches from `end_offset` on.
fn truncate(read: &mut Read, end_offset: i64) {
    for records in &mut read.records {
        let kept = headers(records).take_while(|header| header.base_offset < end_offset);
        let bytes = kept.map(|header| header.size).sum();
        *records = runtime::buffer_pool::slice(records, 0..bytes);
    }
    read.records.retain(|records| !records.is_empty());
    read.bytes = read.records.iter().map(Bytes::len).sum();
    read.outcome = ReadOutcome::HasMore;
}
