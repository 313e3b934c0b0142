//! Rewrites corrupt or missing segments from other replicas, or else from strays.
//!
//! Lives on: the shard that owns the partition, on leaders and followers alike, in one background
//! task that runs while repairs are pending. Meanwhile consumers are served from another replica
//! (`peer_reads.rs`). The repair queue is in memory only: after a restart, a reader or the scrubber
//! finds the corruption again. `storage/local_store/src/log/repair.rs` describes how files are
//! replaced.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use cluster::{CHUNK_BYTES, ClusterShard, Peers, ReadBatches};
use context::ShardContext;
use local_store::log::{HoleKind, ReadRequest, RepairChunk};
use metadata::PartitionId;
use replica::{
    Checkpointer, Membership, Obsolete, OnlineLog, Partition, PartitionReader, Partitions,
    ReplicaObserver, SegmentErrors,
};
use runtime::Mutant;
use runtime::sync::Notify;
use runtime::task;
use runtime::time::{Instant, timeout};
use upkeep::log_start_of_peers;

use crate::copy::{Copier, CopyBuffer, CopyError, Destination, Pipeline};
use crate::job::spawn_recovery;

/// Maximum number of segments awaiting repair on a shard; others are found again later.
const REPAIRS_MAX: usize = 1024;
/// The backoff after a round with a failure doubles within this range. Newly found corruption ends
/// the wait.
const RETRY_AFTER: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(30);

/// State that is kept between failed attempts to repair one segment.
#[derive(Default)]
struct Attempts {
    /// The offsets that could not be fetched. They are tried first: a repair writes whole segments,
    /// which is wasted as long as no replica has these.
    unavailable: Option<Range<i64>>,
    /// The error that no replica has a valid copy has been logged.
    is_reported: bool,
}

/// Rewrites corrupt segments from other replicas.
pub(crate) struct Repairer {
    /// Segments awaiting repair, by base offset. A repair task runs while the set is not empty.
    corrupt: RefCell<BTreeSet<(PartitionId, i64)>>,
    /// The partitions for which no replica had the batches that were last asked for.
    stuck: RefCell<BTreeSet<PartitionId>>,
    /// Notified when another corrupt segment is found.
    found: Notify,
    copier: Rc<Copier>,
    shard: ShardContext,
    partitions: Partitions,
    membership: Membership,
    reader: Rc<PartitionReader>,
    segment_errors: Rc<SegmentErrors>,
    checkpointer: Rc<Checkpointer>,
    peers: Rc<Peers>,
}

impl Repairer {
    pub(crate) fn new(cluster: &ClusterShard, copier: &Rc<Copier>) -> Rc<Repairer> {
        let replicas = &cluster.replicas;
        let part = Rc::new(Repairer {
            corrupt: RefCell::default(),
            stuck: RefCell::default(),
            found: Notify::new(),
            copier: copier.clone(),
            shard: replicas.shard.clone(),
            partitions: replicas.partitions.clone(),
            membership: replicas.membership.clone(),
            reader: replicas.reader.clone(),
            segment_errors: replicas.segment_errors.clone(),
            checkpointer: replicas.checkpointer.clone(),
            peers: cluster.peers.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    /// Schedules the repair of the segment with this base offset, if it may have a source.
    pub(crate) fn schedule_repair(self: &Rc<Self>, id: PartitionId, base_offset: i64) {
        let mut corrupt = self.corrupt.borrow_mut();
        if corrupt.len() >= REPAIRS_MAX || !self.may_have_source(id) || Mutant::DamageStays.is_on()
        {
            return;
        }
        if corrupt.is_empty() {
            spawn_recovery(self.clone().repair_all());
        }
        if corrupt.insert((id, base_offset)) {
            self.found.notify_one();
        }
        self.shard.metrics.segments_to_repair.set(corrupt.len() as u64);
    }

    /// Whether another replica can be asked, or this is the only one, which a stray may supply.
    fn may_have_source(&self, id: PartitionId) -> bool {
        !self.peers.other_replicas(id).is_empty() || !self.membership.has_other_replicas(id)
    }

    /// Whether a stray has the start of this segment, or a drive may still bring one back.
    async fn may_have_stray(&self, partition: &Partition, base_offset: i64) -> bool {
        let offset = base_offset.max(partition.log_summary().start_offset);
        let request =
            ReadRequest { offset, bytes_max: 1, min_one_batch: true, offset_end: i64::MAX };
        let has_lost_range = !partition.state().lost_ranges().is_empty();
        has_lost_range || matches!(self.reader.read_strays(partition, request).await, Ok(Some(_)))
    }

    /// Whether further corrupt segments would not be queued.
    pub(crate) fn is_full(&self) -> bool {
        self.corrupt.borrow().len() >= REPAIRS_MAX
    }

    /// The base offset of the partition's first segment that awaits a repair. The monitor of lost
    /// ranges finds their segments.
    pub(crate) fn first_to_repair(&self, partition: &Partition) -> Option<i64> {
        let segments = (partition.id, i64::MIN)..=(partition.id, i64::MAX);
        let queued = self.corrupt.borrow().range(segments).next().map(|(_, base)| *base);
        queued.into_iter().chain(partition.known_holes().first_uncleanable()).min()
    }

    /// The offset from which the replica does not count as a copy.
    pub(crate) fn first_hole(&self, partition: &Partition) -> Option<i64> {
        self.first_to_repair(partition).into_iter().chain(partition.known_holes().first()).min()
    }

    /// Whether the partition's repair is stuck on batches that no available replica has.
    pub(crate) fn is_stuck(&self, id: PartitionId) -> bool {
        self.stuck.borrow().contains(&id)
    }

    /// Whether the segment that holds `offset` has failed a repair, and awaits the next one.
    pub(crate) fn is_stuck_at(&self, log: &OnlineLog, offset: i64) -> bool {
        let (id, queued) = (log.partition().id, self.corrupt.borrow());
        let holds = |it: Range<i64>| it.contains(&offset) && queued.contains(&(id, it.start));
        self.is_stuck(id) && log.partition().known_holes().of(HoleKind::Corrupt).any(holds)
    }

    /// Forgets that a repair is stuck, and ends its backoff.
    pub(crate) fn retry_now(&self, id: PartitionId) {
        self.stuck.borrow_mut().remove(&id);
        self.found.notify_one();
    }

    /// Repairs segments until the queue is empty. There is no await between removing the last one
    /// and returning.
    async fn repair_all(self: Rc<Self>) {
        let mut pause = RETRY_AFTER.start;
        let mut failed: BTreeMap<(PartitionId, i64), Attempts> = BTreeMap::new();
        for round in 0.. {
            let corrupt = self.corrupt.borrow().clone();
            failed.retain(|segment, _| corrupt.contains(segment));
            if corrupt.is_empty() {
                return;
            }
            let mut has_failed = false;
            for (partition, base_offset) in corrupt {
                if !self.corrupt.borrow().contains(&(partition, base_offset)) {
                    continue;
                }
                let attempts = failed.entry((partition, base_offset)).or_default();
                match self.repair(partition, base_offset, round, attempts).await {
                    Ok(done) => {
                        *attempts = Attempts::default();
                        self.stuck.borrow_mut().remove(&partition);
                        let mut corrupt = self.corrupt.borrow_mut();
                        corrupt.retain(|(id, base)| *id != partition || !done.contains(base));
                        self.shard.metrics.segments_to_repair.set(corrupt.len() as u64);
                    }
                    Err(error) => {
                        match error {
                            CopyError::Corrupt { .. } => self.stuck.borrow_mut().insert(partition),
                            _ => self.stuck.borrow_mut().remove(&partition),
                        };
                        let partition = self.partitions.get(partition);
                        if matches!(error, CopyError::Corrupt { .. })
                            && let Some(Ok(log)) = partition.as_ref().map(OnlineLog::of)
                            && let Err(error) = log.mark_unrepairable(base_offset).await
                        {
                            tracing::debug!(%error, "failed to mark a segment; will retry");
                        }
                        let partition = partition.map(|it| it.name());
                        if !matches!(error, CopyError::Corrupt { .. }) {
                            tracing::warn!(partition, base_offset, %error, "failed to repair a segment; will retry");
                        } else if !std::mem::replace(&mut attempts.is_reported, true) {
                            tracing::error!(
                                partition, base_offset, %error,
                                "cannot repair a segment; start a replica with a valid copy, or \
                                 move consumers past it with `millrace group seek`"
                            );
                        }
                        has_failed = true;
                    }
                }
            }
            if has_failed && !self.corrupt.borrow().is_empty() {
                let _ = timeout(pause, self.found.notified()).await;
                pause = RETRY_AFTER.end.min(pause * 2);
            }
        }
    }

    /// Repairs one segment, trying a different replica first in each round. Does nothing if the
    /// segment, the partition or its sources are gone. Returns the base offsets that no
    /// longer need repair.
    async fn repair(
        &self,
        id: PartitionId,
        base_offset: i64,
        round: usize,
        attempts: &mut Attempts,
    ) -> Result<Range<i64>, CopyError> {
        let nothing_to_do = Ok(base_offset..base_offset + 1);
        let source = self.peers.other_replicas(id).into_iter().cycle().nth(round);
        let Some(partition) = self.partitions.get(id).filter(|_| self.may_have_source(id)) else {
            return nothing_to_do;
        };
        let Ok(log) = OnlineLog::of(&partition) else { return nothing_to_do };
        if source.is_none() && !self.may_have_stray(&partition, base_offset).await {
            return nothing_to_do;
        }
        if !self.checkpointer.is_settled() {
            return Err(CopyError::TooEarly);
        }
        let began = Instant::now();
        // Records that all other replicas have deleted cannot be repaired.
        let start_elsewhere = log_start_of_peers(&self.peers, id).await;
        if let Some(start) = start_elsewhere {
            partition.delete_records_at_checkpoint(&start);
        }
        let start = partition
            .log_summary()
            .start_offset
            .max(start_elsewhere.map_or(0, |it| it.end_offset()));
        let new_pipeline = || source.map(|source| self.copier.pipeline(source));
        let mut pipeline = new_pipeline();
        if let Some(offsets) = attempts.unavailable.clone().filter(|it| it.start >= start) {
            self.fetch_repair_chunk(&log, offsets, &mut pipeline).await?;
            // The repair begins at another offset.
            pipeline = new_pipeline();
        }
        let Some(repair) = log.begin_repair(base_offset, &self.checkpointer).await? else {
            return nothing_to_do;
        };
        let done = repair.offsets();
        let fetch = async |offsets: Range<i64>| {
            let chunk = self.fetch_repair_chunk(&log, offsets.clone(), &mut pipeline).await;
            attempts.unavailable = chunk.is_err().then_some(offsets);
            chunk
        };
        let bytes = repair.run(fetch).await?;
        self.shard.metrics.segments_repaired.add(1);
        tracing::warn!(
            dir = %partition.dir().display(), base_offset, bytes, took = ?began.elapsed(),
            "a corrupt segment was repaired; check this node's disk"
        );
        self.segment_errors.repair_if_corrupt(&partition);
        Ok(done)
    }

    /// Fetches the first chunk of batches in `offsets`.
    async fn fetch_repair_chunk(
        &self,
        log: &OnlineLog,
        offsets: Range<i64>,
        pipeline: &mut Option<Pipeline>,
    ) -> Result<RepairChunk, CopyError> {
        let partition = log.partition();
        if partition.drive().is_full() {
            return Err(CopyError::NoSpace);
        }
        let epoch = partition.state().epochs().epoch_of(offsets.start).unwrap_or(0);
        let mut copied = CopyBuffer::at(offsets.start, epoch);
        let ask = ReadBatches::at_once(partition.id, offsets.start, offsets.end);
        let destination = Destination::repairing(partition);
        let fetched = match pipeline {
            Some(from) => self.copier.fetch_chunk_for(&destination, from, ask, &mut copied).await,
            None => Err(CopyError::Corrupt { offset: offsets.start, is_confirmed: true }),
        };
        let bytes = match fetched {
            Err(error @ CopyError::Corrupt { .. }) => {
                self.read_local_chunk(log, &offsets, &mut copied).await.ok_or(error)?
            }
            bytes => bytes?,
        };
        if bytes == 0 {
            // Never replace valid local batches with an empty response.
            return Err(CopyError::Invalid(format!("received no batch for offsets {offsets:?}")));
        }
        self.stuck.borrow_mut().remove(&partition.id);
        task::yield_if_needed().await;
        let (batches, aborted) = self.copier.drain(partition, &mut copied).await;
        Ok(RepairChunk { batches, aborted })
    }

    /// Takes from this node what is corrupt on the others: they may be corrupt in different places.
    async fn read_local_chunk(
        &self,
        log: &OnlineLog,
        offsets: &Range<i64>,
        copied: &mut CopyBuffer,
    ) -> Option<usize> {
        let (partition, offset, offset_end) = (log.partition(), offsets.start, offsets.end);
        let request =
            ReadRequest { offset, bytes_max: CHUNK_BYTES, min_one_batch: true, offset_end };
        // A local record could outlive a tombstone that the other replicas have dropped.
        let may_be_stale = partition.log_summary().is_compacted
            && self.membership.has_other_replicas(partition.id);
        if may_be_stale && partition.state().lost_ranges().at(offset).is_none() {
            return None;
        }
        let read = match log.read(request).await {
            Ok(read) if !may_be_stale => read,
            _ => self.reader.read_strays(partition, request).await.ok()??,
        };
        copied.take(&read.bytes, offset_end).ok()?;
        (copied.end > offset).then_some(read.bytes.len())
    }
}

impl ReplicaObserver for Repairer {
    fn corruption_found(self: Rc<Self>, id: PartitionId, base_offset: i64) {
        self.schedule_repair(id, base_offset);
    }
}
