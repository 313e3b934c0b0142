//! Segments that were found damaged or missing are written anew from other replicas.
//!
//! Lives on: the shard that owns the partition, in one background task while there is something to repair; leaders and
//! followers alike. Consumers are served from another replica meanwhile (`replica_reads.rs`). What is to be repaired is
//! known in memory only: after a start the next reader finds it again. How files are replaced stands in
//! `storage/log/src/log/repair.rs`.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rpc::PeerId;
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep, timeout};

use super::Cluster;
use super::catch_up::CopyError;
use super::copied::Copied;
use super::replica_reads::ReadBatches;
use crate::ids::PartitionId;
use crate::shard::{Partition, Shard};

/// Segments of a shard that wait for their repair; others are found again later.
const DAMAGED_MAX: usize = 1024;
/// The pause behind a round in which something failed doubles from the first to the longest. New damage ends it.
const RETRY_AFTER: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(300);
/// For how many times as long as a piece took a repair pauses behind it: producers go first.
const PAUSE: u32 = 3;

impl Shard {
    /// Has repaired what the log itself knows to be damaged.
    pub(crate) fn repair_if_damaged(self: &Rc<Self>, partition: &Partition) {
        if let Some(base_offset) = partition.log.damaged_segment() {
            self.repair_soon(partition.id, base_offset);
        }
    }

    /// Has the segment with this base offset repaired, if other nodes have the partition.
    pub(crate) fn repair_soon(self: &Rc<Self>, id: PartitionId, base_offset: i64) {
        let Some(cluster) = self.cluster() else { return };
        let mut damaged = cluster.damaged.borrow_mut();
        if damaged.len() >= DAMAGED_MAX
            || self.other_replicas(id).is_empty()
            || runtime::mutant::is("damage-stays")
        {
            return;
        }
        if damaged.is_empty() {
            task::spawn(Class::Background, self.clone().repair_all(cluster.clone())).detach();
        }
        if damaged.insert((id, base_offset)) {
            cluster.damage_found.notify_one();
        }
        self.metrics.segments_to_repair.set(damaged.len() as u64);
    }

    /// Ends, without a wait in between, when the last one is struck off.
    async fn repair_all(self: Rc<Self>, cluster: Rc<Cluster>) {
        let mut pause = RETRY_AFTER.start;
        for round in 0.. {
            let damaged = cluster.damaged.borrow().clone();
            if damaged.is_empty() {
                return;
            }
            let mut has_failed = false;
            for (partition, base_offset) in damaged {
                if !cluster.damaged.borrow().contains(&(partition, base_offset)) {
                    continue;
                }
                match self.repair(partition, base_offset, round).await {
                    Ok(done) => {
                        let mut damaged = cluster.damaged.borrow_mut();
                        damaged.retain(|(id, base)| *id != partition || !done.contains(base));
                        self.metrics.segments_to_repair.set(damaged.len() as u64);
                    }
                    Err(error) => {
                        tracing::warn!(?partition, base_offset, %error, "a damaged segment is repaired later");
                        has_failed = true;
                    }
                }
            }
            if has_failed && !cluster.damaged.borrow().is_empty() {
                let _ = timeout(pause, cluster.damage_found.notified()).await;
                pause = RETRY_AFTER.end.min(pause * 2);
            }
        }
    }

    /// Each round asks another replica first. Nothing is to do where the segment, the partition or its replicas are gone.
    /// Returns the base offsets that need no repair any more.
    async fn repair(
        self: &Rc<Self>,
        id: PartitionId,
        base_offset: i64,
        round: usize,
    ) -> Result<Range<i64>, CopyError> {
        let nothing_to_do = Ok(base_offset..base_offset + 1);
        let source = self.other_replicas(id).into_iter().cycle().nth(round);
        let (Some(partition), Some(source)) = (self.partition(id), source) else {
            return nothing_to_do;
        };
        if partition.begins.get() {
            return nothing_to_do;
        }
        if !self.is_settled() {
            return Err(CopyError::TooEarly);
        }
        let began = Instant::now();
        // Records that all other replicas have deleted cannot be repaired.
        if let Some(start) = self.log_start_elsewhere(id).await {
            partition.log.want_start(start);
        }
        let Some(repair) = partition.log.begin_repair(base_offset).await? else {
            return nothing_to_do;
        };
        self.clone().checkpoint_now().await?;
        if !self.still_has(&partition) {
            return nothing_to_do;
        }
        let done = repair.offsets();
        let bytes =
            repair.run(async |offsets| self.piece_of(&partition, offsets, source).await).await?;
        self.metrics.segments_repaired.add(1);
        tracing::warn!(
            dir = %partition.log.dir().display(), base_offset, bytes, took = ?began.elapsed(),
            "a damaged segment was repaired from another replica; check this node's disk"
        );
        self.repair_if_damaged(&partition);
        Ok(done)
    }

    /// The first batches of these offsets.
    async fn piece_of(
        &self,
        partition: &Partition,
        offsets: Range<i64>,
        source: PeerId,
    ) -> Result<Vec<Bytes>, CopyError> {
        if self.disk_full.get() {
            return Err(CopyError::NoSpace);
        }
        let began = Instant::now();
        let epoch = partition.state.borrow().epochs.epoch_of(offsets.start).unwrap_or(0);
        let mut copied = Copied::at(offsets.start, epoch);
        let ask = ReadBatches::at_once(partition.id, offsets.start, offsets.end);
        if self.take_piece(source, &ask, &mut copied).await? == 0 {
            // What is sound here is not given up for nothing.
            return Err(CopyError::Damaged(format!("no batch came for offsets {offsets:?}")));
        }
        sleep(began.elapsed() * PAUSE).await;
        Ok(copied.drain().into_iter().map(|(_, batch)| batch).collect())
    }
}
