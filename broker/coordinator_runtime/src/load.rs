//! Loads a coordinator by replaying its partition from the start.
//!
//! Until loading is done, requests fail with COORDINATOR_LOAD_IN_PROGRESS. The topic is compacted,
//! so the amount read is close to the amount kept in memory afterwards.
//!
//! Corrupt segments do not make a coordinator unavailable: the partition is read from another
//! replica instead. That read restarts from the beginning, because compaction skips a corrupt
//! segment, so long-deleted records may survive here while their tombstones are gone elsewhere.
//! Transferring leadership would only help while this node is not the preferred leader. If no
//! replica has the records, the coordinator eventually continues without them, as the log does
//! (`storage/local_store/src/log/corruption.rs`).

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use metadata::{NodeId, PartitionId};
use record::BatchError;
use replica::ReadError;
use rpc::{CallError, PeerId};
use runtime::time::Instant;

use crate::coordinator_shard::CoordinatorShard;
use crate::replay::Replay;
use crate::{Coordinator, CoordinatorRuntime};

/// Bytes per read.
const READ_BYTES: usize = 1 << 20;
const PEER_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between attempts while segments cannot be read.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Attempts before corrupt records are skipped. Meanwhile a disk may recover or a replica return.
const ATTEMPTS_BEFORE_SKIPPING: u32 = 10;

/// Why loading a partition failed.
#[derive(Debug, thiserror::Error)]
enum LoadError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Replica(#[from] CallError),
}

impl LoadError {
    /// Whether the stored data is corrupt.
    fn is_corruption(&self) -> bool {
        matches!(self, LoadError::Read(ReadError::Corrupt) | LoadError::Batch(_))
    }

    /// Whether the error comes from this node's files, so that another replica may succeed.
    fn is_local_storage_error(&self) -> bool {
        self.is_corruption() || matches!(self, LoadError::Read(ReadError::Storage))
    }
}

/// The replica that a partition is read from.
#[derive(Clone, Copy, Debug)]
enum Source {
    Local,
    Replica(PeerId),
    /// The local replica, skipping corrupt ranges.
    LocalSkippingCorrupt,
}

impl<S: Coordinator> CoordinatorShard<S> {
    /// Loads and opens the coordinator. Retries while the partition cannot be read.
    pub(crate) async fn load(self: Rc<Self>, runtime: Rc<CoordinatorRuntime<S>>) {
        let began = Instant::now();
        runtime.handovers.wait_arrived(self.partition).await;
        for attempt in 1.. {
            match self.read(&runtime, attempt >= ATTEMPTS_BEFORE_SKIPPING).await {
                Ok(coordinator) => {
                    // A new topic has 50 empty partitions, which are not worth a line each.
                    let partition = runtime.partitions.get(self.partition);
                    if let Some(stored) = partition.filter(|it| !it.state().is_untouched()) {
                        let (partition, took) = (stored.name(), began.elapsed());
                        tracing::info!(
                            partition,
                            ?took,
                            "loaded the coordinator of {}",
                            S::SUBJECT
                        );
                    }
                    return self.open(&runtime, coordinator);
                }
                // The next leader epoch gets a new coordinator shard.
                Err(LoadError::Read(ReadError::UnknownPartition | ReadError::NotLeader)) => return,
                Err(error) => {
                    tracing::error!(
                        partition = ?self.partition, %error,
                        "failed to load coordinator; will retry"
                    );
                    runtime::time::sleep(RETRY_AFTER).await;
                }
            }
        }
    }

    /// Reads the local replica, then the others, and as a last resort the valid local records.
    async fn read(
        &self,
        runtime: &Rc<CoordinatorRuntime<S>>,
        is_last_resort: bool,
    ) -> Result<S::Machine, LoadError> {
        let unreadable = match self.read_from(runtime, Source::Local).await {
            Err(error) if error.is_local_storage_error() => error,
            read => return read,
        };
        let is_live = |replica: &PeerId| runtime.images.current().is_live(NodeId(replica.node));
        for replica in runtime.peers.other_replicas(self.partition).into_iter().filter(is_live) {
            let read = self.read_from(runtime, Source::Replica(replica)).await;
            let error = read.as_ref().err().map(ToString::to_string);
            tracing::warn!(
                partition = ?self.partition, %unreadable, replica = replica.node, error,
                "local replica is unreadable; tried loading the coordinator from another replica"
            );
            if read.is_ok() {
                return read;
            }
        }
        match is_last_resort && unreadable.is_corruption() {
            true => self.read_from(runtime, Source::LocalSkippingCorrupt).await,
            false => Err(unreadable),
        }
    }

    async fn read_from(
        &self,
        runtime: &Rc<CoordinatorRuntime<S>>,
        mut source: Source,
    ) -> Result<S::Machine, LoadError> {
        let partition =
            runtime.partitions.get(self.partition).ok_or(ReadError::UnknownPartition)?;
        let group = partition.state().group();
        // Entries of earlier terms must be applied first, or the end offset would be too low.
        runtime.raft.ready(group).await.map_err(|_| ReadError::UnknownPartition)?;
        let partition =
            runtime.partitions.get(self.partition).ok_or(ReadError::UnknownPartition)?;
        let (start, end) = {
            let state = partition.state();
            (state.log_start_offset(), state.high_watermark())
        };
        let coordinator = S::create(&runtime.shard.node.config, &runtime.shard.node.pools);
        let mut replay = Replay::<S> { coordinator, log_start_offset: start, offset: start };
        while replay.offset < end {
            let before = replay.offset;
            match (self.replay_next(runtime, source, &mut replay).await, source) {
                (Ok(()), _) if replay.offset > before => {}
                // The other replica may not have the newest records yet.
                (Ok(()), Source::Replica(_)) => source = Source::Local,
                // Compaction has removed the rest.
                (Ok(()), _) => break,
                (Err(error), Source::LocalSkippingCorrupt) if error.is_corruption() => {
                    replay.offset = self.skip_corruption(runtime, replay.offset, end).await;
                }
                (Err(error), _) => return Err(error),
            }
            runtime::task::yield_if_needed().await;
        }
        Ok(replay.coordinator)
    }

    /// Reads and replays the next batches.
    async fn replay_next(
        &self,
        runtime: &Rc<CoordinatorRuntime<S>>,
        source: Source,
        replay: &mut Replay<S>,
    ) -> Result<(), LoadError> {
        let (partition, offset) = (self.partition, replay.offset);
        let chunks = match source {
            Source::Replica(from) => {
                let read = cluster::ReadBatches::at_once(partition, offset, 0);
                runtime.peers.call_remote(from, read, PEER_READ_TIMEOUT).await?.0
            }
            Source::Local | Source::LocalSkippingCorrupt => {
                read_local(runtime, partition, offset, READ_BYTES).await?
            }
        };
        for chunk in &chunks {
            replay.batches(&runtime.scratch, chunk).await?;
        }
        Ok(())
    }

    /// The first offset after `corrupt` at which a valid batch can be read, or `end`.
    ///
    /// The extent of the corruption is not recorded, so this uses an exponential search followed by
    /// a binary search.
    async fn skip_corruption(
        &self,
        runtime: &Rc<CoordinatorRuntime<S>>,
        corrupt: i64,
        end: i64,
    ) -> i64 {
        let (mut lost, mut valid) = (corrupt, corrupt + 1);
        while valid < end && !self.is_readable(runtime, valid).await {
            lost = valid;
            valid = end.min(valid + (valid - corrupt));
        }
        while valid - lost > 1 {
            let middle = lost + (valid - lost) / 2;
            match self.is_readable(runtime, middle).await {
                true => valid = middle,
                false => lost = middle,
            }
        }
        tracing::error!(
            partition = ?self.partition, from = corrupt, to = valid,
            "no replica can read these offsets; the coordinator records stored there are lost"
        );
        valid
    }

    async fn is_readable(&self, runtime: &Rc<CoordinatorRuntime<S>>, offset: i64) -> bool {
        read_local(runtime, self.partition, offset, 1).await.is_ok()
    }
}

/// Reads local batches from `offset`. Returns at least one, if any exists.
async fn read_local<S: Coordinator>(
    runtime: &Rc<CoordinatorRuntime<S>>,
    partition: PartitionId,
    offset: i64,
    bytes_max: usize,
) -> Result<Vec<Bytes>, ReadError> {
    if runtime.partitions.get(partition).is_some_and(|it| !it.state().leads()) {
        return Err(ReadError::NotLeader);
    }
    runtime.reader.read_committed_batches(partition, offset, bytes_max).await
}
