//! Rewrites corrupt or missing segments from other replicas.
//!
//! Lives on: the shard that owns the partition, on leaders and followers alike, in one background
//! task that runs while repairs are pending. Meanwhile consumers are served from another replica
//! (`replica_reads.rs`). The repair queue is in memory only: after a restart, a reader or the
//! scrubber finds the corruption again. `storage/local_store/src/log/repair.rs` describes how files are
//! replaced.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use local_store::log::{ReadRequest, RepairChunk};
use metadata::PartitionId;
use replica::{CopyBuffer, CopyError, Partition};
use rpc::PeerId;
use runtime::Mutant;
use runtime::task::Class;
use runtime::time::{Instant, sleep, timeout};

use crate::cluster_state::Cluster;
use crate::compaction_peers::Destination;
use crate::replica_reads::{CHUNK_BYTES, ReadBatches};
use crate::shard::ClusterShard;

/// Maximum number of segments awaiting repair on a shard; others are found again later.
const REPAIRS_MAX: usize = 1024;
/// The backoff after a round with a failure doubles within this range. Newly found corruption ends
/// the wait.
const RETRY_AFTER: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(30);
/// The pause after each chunk, as a multiple of its copy time; producers have priority.
const PAUSE: u32 = 3;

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
#[derive(Clone, Copy)]
pub struct Repairer<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl Repairer<'_> {
    /// Schedules the repair of the segment with this base offset, if the partition has other
    /// replicas.
    pub(crate) fn schedule_repair(self, id: PartitionId, base_offset: i64) {
        let Some(cluster) = self.shard.cluster() else { return };
        let mut corrupt = cluster.corrupt.borrow_mut();
        if corrupt.len() >= REPAIRS_MAX
            || self.shard.replica_reader().other_replicas(id).is_empty()
            || Mutant::DamageStays.is_on()
        {
            return;
        }
        if corrupt.is_empty() {
            let cluster = cluster.clone();
            self.shard.spawn(Class::Background, |shard| async move {
                shard.repairer().repair_all(cluster).await
            });
        }
        if corrupt.insert((id, base_offset)) {
            cluster.corruption_found.notify_one();
        }
        self.shard.metrics.segments_to_repair.set(corrupt.len() as u64);
    }

    /// Repairs segments until the queue is empty. There is no await between removing the last one
    /// and returning.
    async fn repair_all(self, cluster: Rc<Cluster>) {
        let mut pause = RETRY_AFTER.start;
        let mut failed: BTreeMap<(PartitionId, i64), Attempts> = BTreeMap::new();
        for round in 0.. {
            let corrupt = cluster.corrupt.borrow().clone();
            failed.retain(|segment, _| corrupt.contains(segment));
            if corrupt.is_empty() {
                return;
            }
            let mut has_failed = false;
            for (partition, base_offset) in corrupt {
                if !cluster.corrupt.borrow().contains(&(partition, base_offset)) {
                    continue;
                }
                let attempts = failed.entry((partition, base_offset)).or_default();
                match self.repair(partition, base_offset, round, attempts).await {
                    Ok(done) => {
                        *attempts = Attempts::default();
                        let mut corrupt = cluster.corrupt.borrow_mut();
                        corrupt.retain(|(id, base)| *id != partition || !done.contains(base));
                        self.shard.metrics.segments_to_repair.set(corrupt.len() as u64);
                    }
                    Err(error) => {
                        let partition =
                            self.shard.replicas.partition(partition).map(|it| it.name());
                        if !matches!(error, CopyError::Corrupt { .. }) {
                            tracing::warn!(partition, base_offset, %error, "failed to repair a segment; will retry");
                        } else if !std::mem::replace(&mut attempts.is_reported, true) {
                            tracing::error!(
                                partition, base_offset, %error,
                                "cannot repair a segment; start a replica with a valid copy, or \
                                 delete the records"
                            );
                        }
                        has_failed = true;
                    }
                }
            }
            if has_failed && !cluster.corrupt.borrow().is_empty() {
                let _ = timeout(pause, cluster.corruption_found.notified()).await;
                pause = RETRY_AFTER.end.min(pause * 2);
            }
        }
    }

    /// Repairs one segment, trying a different replica first in each round. Does nothing if the
    /// segment, the partition or its other replicas are gone. Returns the base offsets that no
    /// longer need repair.
    async fn repair(
        self,
        id: PartitionId,
        base_offset: i64,
        round: usize,
        attempts: &mut Attempts,
    ) -> Result<Range<i64>, CopyError> {
        let nothing_to_do = Ok(base_offset..base_offset + 1);
        let source = self.shard.replica_reader().other_replicas(id).into_iter().cycle().nth(round);
        let (Some(partition), Some(source)) = (self.shard.replicas.partition(id), source) else {
            return nothing_to_do;
        };
        if !partition.files.are_usable() {
            return nothing_to_do;
        }
        if !self.shard.replicas.checkpointer().is_settled() {
            return Err(CopyError::TooEarly);
        }
        let began = Instant::now();
        // Records that all other replicas have deleted cannot be repaired.
        let start_elsewhere = self.shard.replica_reader().log_start_of_peers(id).await;
        if let Some(start) = start_elsewhere {
            partition.log.retention().request_log_start(start);
        }
        let start = partition.log.log_start_offset().max(start_elsewhere.unwrap_or(0));
        if let Some(offsets) = attempts.unavailable.clone().filter(|it| it.start >= start) {
            self.fetch_repair_chunk(&partition, offsets, source).await?;
        }
        let Some(repair) = partition.log.begin_repair(base_offset).await? else {
            return nothing_to_do;
        };
        self.shard.replicas.checkpointer().checkpoint_now().await?;
        if !self.shard.replicas.still_has(&partition) {
            return nothing_to_do;
        }
        let done = repair.offsets();
        let fetch = async |offsets: Range<i64>| {
            let chunk = self.fetch_repair_chunk(&partition, offsets.clone(), source).await;
            attempts.unavailable = chunk.is_err().then_some(offsets);
            chunk
        };
        let bytes = repair.run(fetch).await?;
        self.shard.metrics.segments_repaired.add(1);
        tracing::warn!(
            dir = %partition.log.dir().display(), base_offset, bytes, took = ?began.elapsed(),
            "a corrupt segment was repaired from another replica; check this node's disk"
        );
        self.shard.replicas.reader().repair_if_corrupt(&partition);
        Ok(done)
    }

    /// Fetches the first chunk of batches in `offsets`.
    async fn fetch_repair_chunk(
        self,
        partition: &Partition,
        offsets: Range<i64>,
        source: PeerId,
    ) -> Result<RepairChunk, CopyError> {
        if self.shard.replicas.disk.is_full() {
            return Err(CopyError::NoSpace);
        }
        let began = Instant::now();
        let epoch = partition.state.borrow().epochs().epoch_of(offsets.start).unwrap_or(0);
        let mut copied = CopyBuffer::at(offsets.start, epoch);
        let ask = ReadBatches::at_once(partition.id, offsets.start, offsets.end);
        let (reader, destination) =
            (self.shard.replica_reader(), Destination::repairing(partition));
        let bytes = match reader.fetch_chunk_for(&destination, source, &ask, &mut copied).await {
            Err(error @ CopyError::Corrupt { .. }) => {
                read_local_chunk(partition, &offsets, &mut copied).await.ok_or(error)?
            }
            bytes => bytes?,
        };
        if bytes == 0 {
            // Never replace valid local batches with an empty response.
            return Err(CopyError::Invalid(format!("received no batch for offsets {offsets:?}")));
        }
        sleep(began.elapsed() * PAUSE).await;
        let aborted = self.shard.replicas.aborts().for_copy(partition, &copied).await;
        Ok(RepairChunk {
            batches: copied.drain().into_iter().map(|(_, batch)| batch).collect(),
            aborted,
        })
    }
}

/// Takes from this replica what is corrupt on the others: they may be corrupt in different places.
/// Not for a compacted log, where a local record could outlive a tombstone that they have dropped.
async fn read_local_chunk(
    partition: &Partition,
    offsets: &Range<i64>,
    copied: &mut CopyBuffer,
) -> Option<usize> {
    if partition.log.config().compact {
        return None;
    }
    let (offset, offset_end) = (offsets.start, offsets.end);
    let request = ReadRequest { offset, bytes_max: CHUNK_BYTES, min_one_batch: true, offset_end };
    let read = partition.log.read(request).await.ok()?;
    copied.take(&read.bytes, offset_end).ok()?;
    (copied.end > offset).then_some(read.bytes.len())
}
