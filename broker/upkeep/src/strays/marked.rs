//! Decides whether the partition has the records of a stray's unrepairable segments after all, as
//! when the only valid replica was down while they were marked.
//!
//! A corrupt header hides intact batches, and replicas forget corruption when they restart. Neither
//! the stray's valid batches nor the replicas' reports are proof, so every offset from the name of
//! a marked segment to that of the next segment is read from the other nodes.
//!
//! Lives on: the metadata shard, in the task of `unconfirmed.rs`.

use std::ops::Range;
use std::path::Path;

use cluster::CHUNK_BYTES;
use local_store::log::{Holes, ReadBatches, ReadRequest};
use metadata::PartitionId;
use replica::{OtherSources, ReadError};

use super::unconfirmed::Finding;

/// The offsets of a stray's marked segments that no other node has supplied yet.
pub(super) struct MarkedOffsets(Vec<Range<i64>>);

impl MarkedOffsets {
    pub async fn of(dir: &Path) -> std::io::Result<MarkedOffsets> {
        Ok(MarkedOffsets(Holes::marked_in(dir).await?.into_iter().rev().collect()))
    }

    /// The lowest of them.
    pub fn first(&self) -> Option<i64> {
        self.0.last().map(|offsets| offsets.start)
    }

    /// Reads those from `log_start` on. After [`Finding::Unknown`], the next call continues.
    pub async fn search(
        &mut self,
        peers: &OtherSources,
        id: PartitionId,
        log_start: i64,
    ) -> Finding {
        while let Some(offsets) = self.0.last_mut() {
            let offset = offsets.start.max(log_start);
            if offsets.end == Holes::UNKNOWN_END {
                return Finding::Lost;
            }
            if offset >= offsets.end {
                self.0.pop();
                continue;
            }
            match read_chunk(peers, id, offset).await {
                Ok(read) => offsets.start = read.next_offset,
                Err(finding) => return finding,
            }
        }
        Finding::Redundant
    }
}

/// Reads valid batches from any other node.
pub(super) async fn read_chunk(
    peers: &OtherSources,
    id: PartitionId,
    offset: i64,
) -> Result<ReadBatches, Finding> {
    let request =
        ReadRequest { offset, bytes_max: CHUNK_BYTES, min_one_batch: true, offset_end: i64::MAX };
    let read = peers.read(id, request, ReadError::Corrupt).await;
    runtime::task::yield_now().await;
    match read {
        Ok(read) if read.next_offset > offset => Ok(read),
        Err(ReadError::Corrupt) => Err(Finding::Lost),
        Ok(_) | Err(_) => Err(Finding::Unknown),
    }
}
