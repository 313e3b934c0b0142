//! Copies into spill logs the batches that were flushed to segments but never synced.
//!
//! When a replica goes offline, its files cannot be trusted beyond their last sync. The batches
//! after it are still in the tail cache or in the WAL, which no checkpoint releases before this
//! has run. One scan of the WAL serves all replicas that failed together. Batches that the WAL only
//! refers to are never among them (`extents`).
//!
//! The WAL also holds entries that were never committed. A batch is the committed one if its
//! leader epoch is the partition's epoch at that offset, because a leader assigns an offset once.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::ErrorKind;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::{checkpoint_path, stream_dir};
use futures_util::future::LocalBoxFuture;
use local_store::checkpoint::Checkpoint;
use local_store::log::LogError;
use local_store::wal::{FRAME_ALIGNMENT, WalReader};
use metadata::PartitionId;
use partition::PartitionState;
use raft_group::{EntryKind, FrameKind};
use record::BatchHeader;
use runtime::task::yield_if_needed;
use runtime::time::timeout;

use crate::format::entry::{self, ItemKind};
use crate::handles::maintenance::MaintenanceLock;
use crate::partitions::partition::Partition;
use crate::spill::spills::Spills;
use crate::startup::stream::wal_options;

/// Bytes held in memory between two writes to spill logs.
const BUFFER_BYTES_MAX: usize = 4 << 20;
/// How long to wait for pending WAL writes, which do not complete on a full disk.
const WAL_WAIT_MAX: Duration = Duration::from_secs(2);

/// Selects one partition's missing batches during a scan of the WAL.
#[derive(Debug)]
struct Selector {
    /// The base offset of the next batch to select.
    next: i64,
    /// The lowest base offset above `next` of a committed batch seen in this scan.
    first_after_gap: i64,
    selected: Vec<Bytes>,
}

impl Selector {
    fn new(next: i64) -> Selector {
        Selector { next, first_after_gap: i64::MAX, selected: Vec::new() }
    }

    fn offer(&mut self, state: &PartitionState, batch: Bytes) {
        let Ok(header) = BatchHeader::parse(&batch) else { return };
        let last = header.last_offset();
        let is_wanted = (state.log_start_offset()..state.flushed_end()).contains(&last);
        if !is_wanted || state.epochs().epoch_of(last) != Some(header.partition_leader_epoch) {
            return;
        }
        if header.base_offset == self.next {
            self.next = header.next_offset();
            self.selected.push(batch);
        } else if header.base_offset > self.next {
            self.first_after_gap = self.first_after_gap.min(header.base_offset);
        }
    }
}

type Selectors = BTreeMap<PartitionId, (Rc<Partition>, Selector)>;

/// Extends every spill log to the end of what its partition has flushed. After an error or a
/// cancellation, the next call continues.
pub(crate) async fn backfill_spills(
    lock: &MaintenanceLock,
    spills: &Spills,
) -> Result<(), LogError> {
    loop {
        let mut selectors = Selectors::new();
        for partition in spills.partitions() {
            copy_cached(&partition).await?;
            if let Some(next) = missing_from(&partition) {
                selectors.insert(partition.id, (partition, Selector::new(next)));
            }
        }
        if selectors.is_empty() {
            return Ok(());
        }
        let before: Vec<i64> = selectors.values().map(|(_, selector)| selector.next).collect();
        scan_wal(spills, &mut selectors).await?;
        // Raft may rewrite old entries after newer ones, so only a scan without progress shows a
        // gap.
        for ((partition, selector), before) in selectors.values().zip(before) {
            if selector.next == before && missing_from(partition).is_some() {
                skip_gap(lock, spills, partition, selector)?;
            }
        }
    }
}

/// The first flushed offset that the partition's spill log lacks.
fn missing_from(partition: &Partition) -> Option<i64> {
    let end = partition.files.spill()?.log.end_offset();
    (end < partition.state.borrow().flushed_end()).then_some(end)
}

async fn copy_cached(partition: &Partition) -> Result<(), LogError> {
    while let Some(next) = missing_from(partition) {
        let mut batches = Vec::new();
        {
            let state = partition.state.borrow();
            state.tail().read(next, state.flushed_end(), BUFFER_BYTES_MAX, true, &mut batches);
        }
        if batches.is_empty() {
            break;
        }
        spill(partition, &batches).await?;
    }
    Ok(())
}

async fn spill(partition: &Partition, batches: &[Bytes]) -> Result<(), LogError> {
    let aborted = partition.state.borrow().transactions().aborted_among(batches);
    partition.flush_log().append(batches, &aborted).await.map(drop)
}

fn scan_wal<'a>(
    spills: &'a Spills,
    selectors: &'a mut Selectors,
) -> LocalBoxFuture<'a, Result<(), LogError>> {
    Box::pin(async move {
        let config = &spills.shard.node.config;
        let failed = |error: &dyn Display| wal_error(spills, error);
        let all_durable = timeout(WAL_WAIT_MAX, spills.raft.all_durable()).await;
        all_durable.map_err(|_| failed(&"writes are pending"))?.map_err(|error| failed(&error))?;
        let end = spills.wal.durable_end();
        let checkpoint =
            Checkpoint::load(&checkpoint_path(&config.data_dir, spills.shard.id.0)).await;
        let from = checkpoint.map_err(|error| failed(&error))?.unwrap_or_default().replay_from;
        let dir = stream_dir(&config.data_dir, spills.shard.id.0);
        let reader = WalReader::open(&dir, from, wal_options(config).backend).await;
        let mut reader = reader.map_err(|error| failed(&error))?;
        let mut buffered = 0;
        while reader.position().sequence < end.sequence {
            let frame = reader.next().await.map_err(|error| failed(&error))?;
            let frame = frame.ok_or_else(|| failed(&"a durable frame is missing"))?;
            if let Some(FrameKind::Entry(EntryKind::Inline) | FrameKind::Copy(EntryKind::Inline)) =
                FrameKind::from_byte(frame.tag.kind)
            {
                let items = entry::items(&frame.payload).map_while(Result::ok);
                for item in items.filter(|item| item.kind == ItemKind::Batch) {
                    if let Some((partition, selector)) = selectors.get_mut(&item.partition) {
                        selector.offer(&partition.state.borrow(), item.body);
                    }
                }
            }
            // Selected batches are slices that keep the reader's buffers alive.
            buffered += frame.payload.len().max(FRAME_ALIGNMENT);
            if buffered >= BUFFER_BYTES_MAX {
                write_selected(selectors).await?;
                buffered = 0;
            }
            yield_if_needed().await;
        }
        write_selected(selectors).await
    })
}

async fn write_selected(selectors: &mut Selectors) -> Result<(), LogError> {
    for (partition, selector) in selectors.values_mut() {
        let batches = std::mem::take(&mut selector.selected);
        if !batches.is_empty() && partition.is_offline() {
            spill(partition, &batches).await?;
        }
    }
    Ok(())
}

/// Continues after batches that are not in the WAL. Either they were deleted, or they were copied
/// from another replica, which can provide them again.
fn skip_gap(
    lock: &MaintenanceLock,
    spills: &Spills,
    partition: &Partition,
    selector: &Selector,
) -> Result<(), LogError> {
    let resume = {
        let state = partition.state.borrow();
        let resume = selector.first_after_gap.min(state.flushed_end());
        if resume > state.log_start_offset() && !spills.membership.has_other_replicas(partition.id)
        {
            let dir = partition.log.dir();
            let problem = format!("offset {} of {} is missing", selector.next, dir.display());
            return Err(wal_error(spills, &problem));
        }
        resume
    };
    spills.restart(lock, partition, resume);
    Ok(())
}

fn wal_error(spills: &Spills, error: &dyn Display) -> LogError {
    let file = stream_dir(&spills.shard.node.config.data_dir, spills.shard.id.0);
    LogError::Io { operation: "read", file, kind: ErrorKind::Other, message: error.to_string() }
}
