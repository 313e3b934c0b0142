//! Empties a partition's queue into the Raft log, as extents where that pays and otherwise inline.
//!
//! One task per partition with queued batches, on its leader.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::WalReason;
use futures_util::future::join;
use local_store::log::SegmentPosition;
use raft_group::{Durability, EntryKind, ProposeError, StoredPayload, WindowTicket};
use runtime::fs::AlignedBuf;
use runtime::recorder::Timer;
use runtime::time::{Instant, timeout};

use crate::extents::buffer::ExtentBuffer;
use crate::extents::queue::ExtentQueues;
use crate::extents::route::{Batches, Route};
use crate::format::entry;
use crate::format::extent_ref::ExtentRef;
use crate::format::run_ref::RunRef;
use crate::partitions::partition::Partition;

/// An extent takes no further batch once it has this size or count. It is copied without yielding.
const EXTENT_BYTES_MAX: usize = 4 << 20;
const EXTENT_BATCHES_MAX: usize = 1024;
/// A partition's credit is at most this many times the minimum size of an extent.
const CREDIT_EXTENTS_MAX: usize = 8;
/// How long batches wait for a stalled write.
const WRITE_WAIT_MAX: Duration = Duration::from_millis(500);
/// A writer that waits for another's write checks this often whether it may still write.
const PERMIT_RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A waiting writer checks this often whether its partition or Raft group was removed.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The batches at the front of a queue that may form one extent.
#[derive(Clone, Copy, Default)]
struct QueueFront {
    batches: usize,
    bytes: usize,
}

struct Writer<'a> {
    queues: &'a Rc<ExtentQueues>,
    partition: &'a Rc<Partition>,
}

/// Runs until the partition's queue is empty.
pub(super) async fn run_writer(queues: Rc<ExtentQueues>, partition: Rc<Partition>) {
    let writer = Writer { queues: &queues, partition: &partition };
    while let Some(base_offset) = writer.next_offset() {
        writer.step(base_offset).await;
    }
    partition.extents.stages().has_writer = false;
    let mut writers = queues.state.writers.borrow_mut();
    match writers.get_mut(&partition.id) {
        Some(count @ 2..) => *count -= 1,
        _ => _ = writers.remove(&partition.id),
    }
    queues.state.progress.notify_waiters();
    queues.raft.wake_window_waiters();
}

impl Writer<'_> {
    /// The base offset of the first queued batch. Drops those that can no longer be committed.
    fn next_offset(&self) -> Option<i64> {
        loop {
            let base_offset = self.partition.extents.stages().queued.front()?.base_offset;
            if self.is_current() {
                return Some(base_offset);
            }
            self.pop(1);
        }
    }

    /// Whether the first queued batch still has the offsets that it was assigned.
    fn is_current(&self) -> bool {
        let generation = self.partition.state.borrow().leadership_generation();
        let first =
            self.partition.extents.stages().queued.front().map(|it| it.leadership_generation);
        first == Some(generation) && self.partition.is_owned.get()
    }

    fn pop(&self, batches: usize) {
        let offset_at = |at| {
            self.partition.extents.stages().queued.get(at).map_or(i64::MAX, |it| it.base_offset)
        };
        let offsets = offset_at(0)..offset_at(batches);
        self.partition.waiters.borrow().note_proposed(offsets, Instant::recent());

        let bytes: usize = self
            .partition
            .extents
            .stages()
            .queued
            .drain(..batches)
            .map(|it| it.bytes().len())
            .sum();
        self.queues.release(bytes);
    }

    /// Markers are never part of an extent: recovery must know their outcome from the WAL alone.
    fn front(&self) -> QueueFront {
        let mut front = QueueFront::default();
        let bytes_max = EXTENT_BYTES_MAX.max(self.bytes_min());
        for batch in self.partition.extents.stages().queued.iter().take(EXTENT_BATCHES_MAX) {
            let entry_bytes = entry::ITEM_HEADER_BYTES + front.bytes + batch.bytes().len();
            let is_full =
                front.bytes >= bytes_max || entry_bytes > self.queues.state.entry_bytes_max;
            if batch.validated.header.is_control() || is_full {
                break;
            }
            front =
                QueueFront { batches: front.batches + 1, bytes: front.bytes + batch.bytes().len() };
        }
        front
    }

    fn bytes_min(&self) -> usize {
        self.queues.shard.node.config.extent_bytes_min.unwrap_or(usize::MAX)
    }

    fn check_route(&self) -> Result<(), WalReason> {
        match self.queues.route_run(self.partition, Batches::Queued) {
            Route::Extent => Ok(()),
            Route::Wal(reason) => Err(reason),
        }
    }

    /// Moves the batches from `base_offset` on into the Raft log, or waits for earlier ones.
    async fn step(&self, base_offset: i64) {
        let Err(reason) = self.write_or_wait(base_offset).await else { return };
        for _ in 0..self.front().batches.max(1) {
            if !self.append_inline(reason).await {
                return;
            }
        }
    }

    /// Writes the front of the queue as an extent, or waits until that may have become possible.
    /// Fails if the front must go into the WAL.
    async fn write_or_wait(&self, base_offset: i64) -> Result<(), WalReason> {
        let front = self.front();
        if front.batches == 0 {
            return Err(WalReason::SmallBatch);
        }
        self.check_route()?;

        // The bytes of an uncommitted inline batch are not at hand, and a small front may grow.
        let leader_epoch = self.partition.extents.stages().queued[0].leader_epoch;
        let follows_extent = self.partition.log.continues_extents(base_offset, leader_epoch);
        if self.partition.state.borrow().high_watermark() < base_offset
            && !(follows_extent && front.bytes >= self.bytes_min())
        {
            let _ = timeout(RECHECK_INTERVAL, self.queues.state.progress.notified()).await;
            return Ok(());
        }
        if front.bytes + self.partition.extents.stages().credit < self.bytes_min() {
            return Err(WalReason::SmallBatch);
        }
        if self.is_backlogged() {
            let _ = timeout(RECHECK_INTERVAL, self.queues.raft.window_closed()).await;
            return Ok(());
        }

        let writes = self.queues.writes_of(self.partition);
        let waiting = self.queues.state.writers.borrow().len();
        let mut permit = pin!(writes.leader_turn(waiting));
        let _write = loop {
            match timeout(PERMIT_RECHECK_INTERVAL, permit.as_mut()).await {
                Ok(permit) => break permit,
                Err(_) => self.check_route()?,
            }
        };
        if !self.is_current() {
            return Ok(());
        }
        self.check_route()?;
        self.write_unless_slow(self.front()).await
    }

    /// Whether the group takes no batches for now, because its WAL or a follower lags.
    fn is_backlogged(&self) -> bool {
        let group = self.partition.state.borrow().group();
        let window = || self.queues.raft.open_window(group, Durability::Disk).map(drop);
        self.has_peers() && matches!(window(), Err(ProposeError::Backlog { .. }))
    }

    fn has_peers(&self) -> bool {
        self.queues.images.borrow().voters(self.partition.state.borrow().group()).len() > 1
    }

    /// Fails unless the batches have left the queue. If the write stalls and the group
    /// has peers, the whole queue goes into inline entries meanwhile.
    async fn write_unless_slow(&self, front: QueueFront) -> Result<(), WalReason> {
        let (detour, is_abandoned) = (&self.queues.state.detour, Cell::new(false));
        let mut write = pin!(self.write_extent(front, &is_abandoned));
        let writes = self.queues.writes_of(self.partition);
        let timer = Timer::drive("extent write");
        let written = writes.unless_stalled(WRITE_WAIT_MAX, write.as_mut()).await;
        timer.stop(0);
        if let Some(proposed) = written {
            return proposed;
        }
        if !self.has_peers() {
            // Replicated partitions may be waiting for this write's permit.
            return detour.during(write).await;
        }
        is_abandoned.set(true);
        let append_all = async {
            while self.next_offset().is_some() {
                self.append_inline(WalReason::WriteStalled).await;
            }
        };
        let _ = join(detour.during(write), append_all).await;
        Ok(())
    }

    /// Fails unless the batches are in the Raft log.
    async fn write_extent(
        &self,
        front: QueueFront,
        is_abandoned: &Cell<bool>,
    ) -> Result<(), WalReason> {
        let fill = |buffer: &mut AlignedBuf| {
            for batch in self.partition.extents.stages().queued.range(..front.batches) {
                let start = buffer.len();
                buffer.extend_from_slice(batch.bytes());
                batch.stamp(&mut buffer[start..]);
            }
        };
        let began = Instant::now();
        let refer = |start, buffer: &ExtentBuffer| {
            !is_abandoned.get() && self.refer(front, start, buffer, began.elapsed())
        };
        self.queues.write(self.partition, Batches::Queued, front.bytes, fill, refer).await
    }

    /// Proposes a durable extent. Returns whether it did.
    fn refer(
        &self,
        front: QueueFront,
        start: SegmentPosition,
        buffer: &ExtentBuffer,
        write_time: Duration,
    ) -> bool {
        if !self.is_current() || self.partition.is_offline() {
            return false;
        }
        let proposed = match self.has_peers() {
            true => self.propose_run(start, buffer).map(|ticket| {
                if self.queues.state.queued_bytes.get() == front.bytes {
                    self.queues.state.detour.note_lone_run(ticket, write_time);
                }
            }),
            false => self.propose_reference(start, buffer.batches()),
        };
        if proposed.is_err() {
            return false;
        }
        let (credit, min) = (self.partition.extents.stages().credit, self.bytes_min());
        self.partition.extents.stages().credit =
            (credit + front.bytes).saturating_sub(min).min(CREDIT_EXTENTS_MAX * min);
        self.pop(front.batches);
        self.queues.shard.metrics.produce_extents.add(1);
        self.queues.shard.metrics.produce_extent_bytes.add(front.bytes as u64);
        true
    }

    fn propose_run(
        &self,
        at: SegmentPosition,
        buffer: &ExtentBuffer,
    ) -> Result<WindowTicket, ProposeError> {
        let (id, group) = (self.partition.id, self.partition.state.borrow().group());
        let reference = RunRef::to(&self.partition.log, id, at, &buffer.batches());
        let stored = StoredPayload { payload: buffer.payload.clone(), reference };
        let ticket = self.queues.raft.propose_stored(group, stored, buffer.checksum())?;
        self.queues.state.terms.written(group, id, ticket.term);
        Ok(ticket)
    }

    fn propose_reference(
        &self,
        at: SegmentPosition,
        batches: Vec<Bytes>,
    ) -> Result<(), ProposeError> {
        let group = self.partition.state.borrow().group();
        let payload = ExtentRef::encode(self.partition.id, at, &batches);
        self.queues.raft.propose(group, EntryKind::ExtentRef, &payload)?;
        for (nth, batch) in batches.into_iter().enumerate() {
            let base_offset = self.partition.extents.stages().queued[nth].base_offset;
            self.queues.keep_referenced(self.partition, base_offset, batch);
        }
        Ok(())
    }

    /// Copies the first queued batch into the open window, once that has room. Returns false if the
    /// batch can no longer be committed.
    async fn append_inline(&self, reason: WalReason) -> bool {
        while self.is_current() {
            match self.try_append_inline() {
                Ok(false) | Err(ProposeError::Backlog { .. }) => {
                    let _ = timeout(RECHECK_INTERVAL, self.queues.raft.window_closed()).await;
                }
                // The batch keeps its offsets until the partition learns of the change.
                Err(_) => runtime::time::sleep(RECHECK_INTERVAL).await,
                Ok(true) => {
                    let bytes = self.partition.extents.stages().queued[0].bytes().len();
                    self.queues.took_wal(reason, bytes);
                    self.pop(1);
                    return true;
                }
            }
        }
        false
    }

    /// Returns false if the window has no room.
    fn try_append_inline(&self) -> Result<bool, ProposeError> {
        let group = self.partition.state.borrow().group();
        let mut window = self.queues.raft.open_window(group, Durability::Disk)?;
        let stages = self.partition.extents.stages();
        let batch = &stages.queued[0];
        let stamp = |copy: &mut [u8]| batch.stamp(copy);
        Ok(entry::append_batch(&mut window, false, self.partition.id, batch.bytes(), stamp).is_ok())
    }
}
