//! Identifies the history of a partition at a restore point, and compares uploads with it.
//!
//! After an unclean election, a recovery or a start from a disk snapshot, other records take the same
//! offsets. Two logs with the same batch at one offset have the same records before it, so a point
//! names its last batch.
//!
//! An *era* ends where the cluster forks from the owner of its directory. Leader epochs are unique
//! within an era, so the epoch identifies the batch among the uploads of the point's own era, which an
//! inventory names (`inventory.rs`). Any other upload must also have the batch's checksum.

use std::ops::Range;

use bytes::Bytes;
use record::BatchHeader;
use serde::{Deserialize, Deserializer, Serialize};

use crate::index::SegmentIndex;
use crate::inventory::InventoryName;
use crate::outcomes::Outcomes;
use crate::points::PointStore;
use crate::rebuild::{IndexRebuild, Part};
use crate::segment::SegmentName;
use crate::valid_read::once_all_agree;

/// The size of the blocks of a rebuilt index.
const BLOCK_BYTES: usize = 1 << 20;

/// The batch with the last offset of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// Its leader epoch.
    pub epoch: i32,
    /// Equals `epoch`, unless compaction may have removed the batch. A replica that has copied a
    /// compacted log counts such a gap to the epoch before it, so this is the leader's own epoch then.
    pub epoch_max: i32,
    /// Its CRC-32C, if the leader knows that.
    pub checksum: Option<u32>,
}

/// The histories of a list of partitions, at the end of a manifest or of a peer's response. Releases
/// before 0.6 neither write nor read those bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Histories(pub Vec<Option<History>>);

impl<'de> Deserialize<'de> for Histories {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Histories, D::Error> {
        Ok(Histories(Vec::deserialize(deserializer).unwrap_or_default()))
    }
}

/// The records of one partition at a restore point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PointRecords {
    /// From the log start offset to the high watermark.
    pub offsets: Range<i64>,
    /// `None` in a point of a release before 0.6.
    pub history: Option<History>,
    /// The sequence of the last manifest of the point's era; `None` in the present era.
    pub fork: Option<u64>,
    /// A later point of the same era has a lower end offset.
    pub is_cut_back: bool,
}

impl PointRecords {
    /// Whether later manifests show that the cluster has left the point's history.
    pub fn precedes_fork(&self) -> bool {
        self.fork.is_some() || self.is_cut_back
    }

    /// Whether an inventory, or else the uploads without a marker, are known to be of the point's era.
    pub fn shares_era_with(&self, inventory: Option<InventoryName>) -> bool {
        inventory == self.fork.map(InventoryName::Fork)
    }

    /// A log that was cut back may come from a disk snapshot that ownership has missed.
    pub(crate) fn trusts_epoch(&self, is_same_era: bool) -> bool {
        is_same_era && !self.is_cut_back
    }

    /// Whether the upload `holder` in `dir`, which has the last offset, is of the point's history.
    pub async fn match_upload<S: PointStore>(
        &self,
        store: &S,
        dir: &str,
        holder: SegmentName,
        is_same_era: bool,
    ) -> Result<bool, S::Error> {
        let is_strict = !self.trusts_epoch(is_same_era);
        match self.history {
            Some(history) if !is_strict || history.checksum.is_some() => {
                history.is_in(store, dir, holder, self.offsets.end, is_strict).await
            }
            Some(_) | None => Ok(!is_strict),
        }
    }
}

impl History {
    /// Whether `holder` has this batch before the offset `end`. Unless the comparison `is_strict`, it
    /// ignores the checksum, which compaction changes, and accepts a gap in place of the batch.
    pub(crate) async fn is_in<S: PointStore>(
        self,
        store: &S,
        dir: &str,
        holder: SegmentName,
        end: i64,
        is_strict: bool,
    ) -> Result<bool, S::Error> {
        let checksum = self.checksum.filter(|_| is_strict);
        // The leader that wrote the batch has uploaded it, so most calls need no request.
        if holder.leader_epoch == self.epoch && checksum.is_none() {
            return Ok(true);
        }

        let index = read_index(store, dir, holder).await?;
        let epoch = index.epoch_of(end - 1).unwrap_or(-1);
        let epoch_max = if is_strict { self.epoch } else { self.epoch_max };
        if epoch > epoch_max || is_strict && epoch < self.epoch {
            return Ok(false);
        }
        if epoch >= self.epoch && checksum.is_none() {
            return Ok(true);
        }

        let block = index.blocks.get(index.block_of(end - 1)).filter(|it| !it.is_lost());
        let Some(block) = block else { return Ok(false) };
        let find = |bytes: Bytes| block.verify(&bytes).is_ok().then(|| batch_at(&bytes, end - 1));
        let key = holder.part_key(dir, block.part);
        let Some(batch) = store.read(&key, Some(block.range()), find).await? else {
            return Ok(false);
        };
        Ok(batch.map(|it| it.crc) == checksum)
    }
}

/// The batch with records that has `offset`.
fn batch_at(batches: &[u8], offset: i64) -> Option<BatchHeader> {
    let mut headers = record::batches(batches).map_while(Result::ok).map(|it| it.header);
    headers.find(|it| it.records_count > 0 && (it.base_offset..it.next_offset()).contains(&offset))
}

/// The stored index, or else the one that a restore would rebuild from the parts.
async fn read_index<S: PointStore>(
    store: &S,
    dir: &str,
    name: SegmentName,
) -> Result<SegmentIndex, S::Error> {
    let decode = |bytes: Bytes| SegmentIndex::decode(&bytes, name).ok();
    if let Some(index) = store.read(&name.index_key(dir), None, decode).await? {
        return Ok(index);
    }

    let mut rebuild = IndexRebuild::new(name, BLOCK_BYTES);
    let mut outcomes = Outcomes::until(name.end_offset);
    let mut number = 0;
    while let Some(bytes) = store.read(&name.part_key(dir, number), None, once_all_agree()).await? {
        let mut part = Part::new(number, bytes);
        while rebuild.step(&mut part, &mut outcomes) {
            store.pause().await;
        }
        number += 1;
    }
    Ok(rebuild.finish(&mut outcomes))
}
