//! Decides whether the segments without a valid batch at the end of a stray are torn copies of the
//! partition's records.
//!
//! A corrupt header hides intact batches, so such a segment has no known end offset. A power cut only
//! shortens unsynced data or leaves zeros in it. The segment is therefore redundant if each of its
//! other bytes is the one that another node has in that place.
//!
//! Lives on: the metadata shard, in the task of `unconfirmed.rs`.

use std::ops::Range;
use std::path::{Path, PathBuf};

use local_store::log::{LastBatch, LogError, last_batch_before};
use metadata::PartitionId;
use record::BatchHeader;
use replica::OtherSources;
use runtime::fs::{File, OpenOptions};

use super::marked::read_chunk;
use super::unconfirmed::Finding;

/// The part of a segment that has yet to be compared.
struct Rest {
    path: PathBuf,
    /// Where the batch at the first of `bytes` would begin.
    offset: i64,
    bytes: Range<u64>,
}

/// The segments after a stray's last valid batch that hold data.
pub(super) struct TornSegments(Vec<Rest>);

impl TornSegments {
    /// Also returns that last valid batch.
    pub async fn of(dir: &Path) -> Result<(TornSegments, Option<BatchHeader>), LogError> {
        let mut torn: Vec<Rest> = Vec::new();
        loop {
            match last_batch_before(dir, torn.last().map_or(i64::MAX, |it| it.offset)).await? {
                LastBatch::Found(last) => return Ok((TornSegments(torn), Some(last))),
                LastBatch::Empty => return Ok((TornSegments(torn), None)),
                LastBatch::Unreadable(segment) => torn.push(Rest {
                    path: segment.path_in(dir),
                    offset: segment.base_offset,
                    bytes: 0..segment.data_bytes,
                }),
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// After [`Finding::Unknown`], the next call continues.
    pub async fn search(
        &mut self,
        peers: &OtherSources,
        id: PartitionId,
        log_start: i64,
    ) -> Finding {
        while let Some(rest) = self.0.last_mut() {
            let read = match read_chunk(peers, id, rest.offset.max(log_start)).await {
                Ok(read) => read,
                Err(finding) => return finding,
            };
            let len = (rest.bytes.end - rest.bytes.start).min(read.bytes.len() as u64);
            let stored = async {
                let file = File::open(&rest.path, &OpenOptions::READ).await?;
                file.read_at(rest.bytes.start, len as usize).await
            };
            let is_torn_copy = stored.await.is_ok_and(|stored| {
                stored.len() as u64 == len
                    && stored.iter().zip(&read.bytes).all(|(own, its)| own == its || *own == 0)
            });
            if !is_torn_copy {
                return Finding::Lost;
            }
            (rest.offset, rest.bytes.start) = (read.next_offset, rest.bytes.start + len);
            if rest.bytes.is_empty() {
                self.0.pop();
            }
        }
        Finding::Redundant
    }
}
