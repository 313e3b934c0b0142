//! Finds aborted transactions: for a `read_committed` fetch, and for batches copied from a replica.
//!
//! Lives on: the shard that owns the partition. Recent aborts are in memory, older ones in the
//! transaction indexes of the segments or of the spill log. If those cannot be read, another
//! replica is asked. A read without transactional batches needs no lookup.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use metadata::PartitionId;
use runtime::Mutant;
use storage::log::AbortedTransaction;

use crate::copy_buffer::CopyBuffer;
use crate::copy_error::CopyError;
use crate::read::ReadError;
use crate::shard::{Partition, ReplicaShard};

/// A request for the aborted transactions that overlap some offsets.
#[derive(Clone, Debug)]
pub struct AbortQuery {
    /// The offsets; a replica that has not committed all of them cannot respond.
    pub offsets: Range<i64>,
    /// The replica must also know how all transactions at these offsets ended.
    pub must_be_stable: bool,
}

/// Looks up aborted transactions.
#[derive(Clone, Copy)]
pub struct AbortLookup<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl AbortLookup<'_> {
    /// The aborted transactions that have a batch among `records`, which were read from `offset` on.
    ///
    /// Others are left out: a consumer skips a producer's batches until it sees the abort marker,
    /// which may be missing from records that another replica has supplied and compacted.
    pub(crate) async fn for_fetch(
        self,
        partition: &Partition,
        offset: i64,
        records: &[Bytes],
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let batches = records.iter().flat_map(|bytes| record::batches(bytes).map_while(Result::ok));
        let (mut present, mut offsets) = (BTreeSet::new(), None::<Range<i64>>);
        for header in batches.map(|batch| batch.header).filter(|header| header.is_transactional()) {
            present.insert((header.producer_id, header.base_offset));
            offsets.get_or_insert(header.base_offset.max(offset)..0).end = header.next_offset();
        }
        let Some(offsets) = offsets else { return Ok(Vec::new()) };
        let query = AbortQuery { offsets, must_be_stable: true };
        let mut aborted = match self.in_replica(partition, &query).await {
            Err(failed @ (ReadError::Corrupt | ReadError::Storage)) => {
                self.shard.events().aborted_elsewhere(partition.id, query, failed).await?
            }
            found => found?,
        };
        aborted.retain(|it| {
            let mut own = present.range((it.producer_id, it.first_offset)..);
            own.next().is_some_and(|batch| *batch <= (it.producer_id, it.last_offset))
        });
        Ok(aborted)
    }

    /// The index entries for the abort markers that `copied` holds.
    ///
    /// # Errors
    /// No replica has them, and they cannot be derived from the batches.
    pub async fn for_copy(
        self,
        partition: &Partition,
        copied: &CopyBuffer,
    ) -> Result<Vec<AbortedTransaction>, CopyError> {
        let Some(offsets) = copied.abort_markers().filter(|_| !Mutant::CopyForgetsAborts.is_on())
        else {
            return Ok(Vec::new());
        };
        let query = AbortQuery { offsets: offsets.clone(), must_be_stable: false };
        // An offline replica copies from its own spill log. Any other local index is being replaced.
        let spilled = match partition.is_offline() {
            true => self.in_replica(partition, &query).await,
            false => Err(ReadError::Storage),
        };
        let found = match spilled {
            Err(failed) => {
                self.shard.events().aborted_elsewhere(partition.id, query.clone(), failed).await
            }
            found => found,
        };
        let found = match (found, copied.derived_aborts()) {
            (Err(_), Some(derived)) => Ok(derived.to_vec()),
            (Err(_), None) => self.in_replica(partition, &query).await,
            (found, _) => found,
        };
        let unknown =
            |error| CopyError::Invalid(format!("no transaction index for {offsets:?}: {error}"));
        let mut found = found.map_err(unknown)?;
        found.retain(|aborted| offsets.contains(&aborted.last_offset));
        Ok(found)
    }

    /// Serves another replica's query from this replica alone.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn for_peer(
        self,
        id: PartitionId,
        query: &AbortQuery,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let partition = self.shard.partition(id).filter(|partition| !partition.resetting.get());
        self.in_replica(&*partition.ok_or(ReadError::UnknownPartition)?, query).await
    }

    async fn in_replica(
        self,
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
            (state.transactions.overlapping(offsets.clone()), state.transactions.listed_from())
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
                self.shard.retention().follow_log_start(partition);
                return Err(ReadError::OutOfRange);
            }
            Err(error) => {
                self.shard.reader().handle_read_error(partition, &error);
                let is_corrupt = error.corrupt_segment().is_some();
                return Err(if is_corrupt { ReadError::Corrupt } else { ReadError::Storage });
            }
        };
        found.retain(|aborted| aborted.last_offset < listed_from);
        found.extend(listed);
        Ok(found)
    }
}
