//! Decides whether a stray whose last batch cannot be found is a torn copy of the partition.
//!
//! Corruption may hide intact batches, so such a stray has no known end offset. A power cut only
//! shortens unsynced data or leaves zeros in it. The stray is therefore redundant if each of its
//! other bytes, from the log start offset on, is the one that another node has in that place.
//!
//! Bytes have no such place once compaction may have rewritten the partition, or if the log starts
//! among invalid ones. The stray's valid batches then decide, like those of any other stray.
//!
//! Lives on: the metadata shard, in the task of `unconfirmed.rs`.

use std::path::Path;

use local_store::log::{LogError, SegmentBytes, bytes_from};
use metadata::PartitionId;
use replica::OtherSources;
use runtime::fs::{File, OpenOptions};

use super::marked::read_chunk;
use super::unconfirmed::Finding;

/// The bytes of a stray that have yet to be compared, last first.
#[derive(Default)]
pub(super) struct TornCopy(Vec<SegmentBytes>);

impl TornCopy {
    /// `None` if the bytes cannot be compared. After [`Finding::Unknown`], the next call continues.
    pub async fn search(
        &mut self,
        dir: &Path,
        peers: &OtherSources,
        id: PartitionId,
        log_start: i64,
        may_compact: bool,
    ) -> Option<Finding> {
        if self.0.last().is_none_or(|rest| rest.offset < log_start) {
            match bytes_from(dir, log_start).await {
                Ok(segments) => self.0 = segments.into_iter().rev().collect(),
                Err(LogError::Io { .. }) => return Some(Finding::Unknown),
                Err(_) => return None,
            }
        }
        while let Some(rest) = self.0.last_mut() {
            let read = match read_chunk(peers, id, rest.offset).await {
                Ok(read) => read,
                Err(finding) => return Some(finding),
            };
            let len = (rest.bytes.end - rest.bytes.start).min(read.bytes.len() as u64);
            let stored = async {
                let file = File::open(&rest.path, &OpenOptions::READ).await?;
                file.read_at(rest.bytes.start, len as usize).await
            };
            let Ok(stored) = stored.await else { return Some(Finding::Unknown) };
            let is_same = |(own, its): (&u8, &u8)| own == its || *own == 0;
            if stored.len() as u64 != len || !stored.iter().zip(&read.bytes).all(is_same) {
                return (!may_compact).then_some(Finding::Lost);
            }
            (rest.offset, rest.bytes.start) = (read.next_offset, rest.bytes.start + len);
            if rest.bytes.is_empty() {
                self.0.pop();
            }
        }
        Some(Finding::Redundant)
    }
}
