//! Loading a coordinator: its partition is read from the start, and every record replayed.
//!
//! Until that is done requests are answered COORDINATOR_LOAD_IN_PROGRESS. The topic is compacted, so what is read is
//! about what is kept in memory afterwards.
//!
//! Damaged segments keep nobody from their groups. Another replica has the same records in files of its own, and is read
//! instead. It is read from the start: compaction leaves a damaged segment alone, so what was deleted long ago may still
//! stand before it, and its tombstones be gone elsewhere. To hand leadership over would help for as long as this node is
//! not the preferred leader. Where no replica has the records, groups go on without them after a while, as the log does
//! (`storage/log/src/log/damage.rs`).

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use coordinator::GroupCoordinator;
use record::BatchError;
use rpc::{CallError, PeerId};
use runtime::time::Instant;

use super::registry::settings;
use super::replay::Replay;
use super::seat::Seat;
use crate::fetch::ReadError;
use crate::ids::{NodeId, PartitionId};
use crate::shard::Shard;

/// Read at a time.
const READ_BYTES: usize = 1 << 20;
/// Between attempts while segments cannot be read.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Attempts before groups go on without what is damaged: a disk may come to itself, and a replica come back.
const ATTEMPTS_OVER_DAMAGE: u32 = 10;

/// Why a partition is not loaded.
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
    /// Files hold something else than was written to them.
    fn is_damage(&self) -> bool {
        matches!(self, LoadError::Read(ReadError::Corrupt) | LoadError::Batch(_))
    }

    /// Files of this node do not tell; those of others may.
    fn is_of_files(&self) -> bool {
        self.is_damage() || matches!(self, LoadError::Read(ReadError::Storage))
    }
}

/// Where a partition is read.
#[derive(Clone, Copy, Debug)]
enum Source {
    Here,
    Replica(PeerId),
    /// Here, but for what is damaged.
    WhatIsLeft,
}

impl Seat {
    /// Loads and opens the seat; tries again while the partition cannot be read.
    pub(super) async fn load(self: Rc<Self>, shard: Rc<Shard>) {
        let began = Instant::now();
        for attempt in 1.. {
            match self.read(&shard, attempt >= ATTEMPTS_OVER_DAMAGE).await {
                Ok(coordinator) => {
                    tracing::debug!(
                        partition = ?self.partition,
                        groups = coordinator.groups(),
                        took = ?began.elapsed(),
                        "coordinator loaded"
                    );
                    return self.open(&shard, coordinator);
                }
                // the next leadership comes with another seat
                Err(LoadError::Read(ReadError::UnknownPartition | ReadError::NotLeader)) => return,
                Err(error) => {
                    tracing::error!(partition = ?self.partition, %error, "coordinator not loaded");
                    runtime::time::sleep(RETRY_AFTER).await;
                }
            }
        }
    }

    /// Reads the partition where it can be read; at last what is left of it.
    async fn read(
        &self,
        shard: &Rc<Shard>,
        is_last_resort: bool,
    ) -> Result<GroupCoordinator, LoadError> {
        let unreadable = match self.read_from(shard, Source::Here).await {
            Err(error) if error.is_of_files() => error,
            read => return read,
        };
        let is_live = |replica: &PeerId| shard.image().is_live(NodeId(replica.node));
        for replica in shard.other_replicas(self.partition).into_iter().filter(is_live) {
            let read = self.read_from(shard, Source::Replica(replica)).await;
            let error = read.as_ref().err().map(ToString::to_string);
            tracing::warn!(
                partition = ?self.partition, %unreadable, replica = replica.node, error,
                "groups are read from another replica"
            );
            if read.is_ok() {
                return read;
            }
        }
        match is_last_resort && unreadable.is_damage() {
            true => self.read_from(shard, Source::WhatIsLeft).await,
            false => Err(unreadable),
        }
    }

    async fn read_from(
        &self,
        shard: &Rc<Shard>,
        mut source: Source,
    ) -> Result<GroupCoordinator, LoadError> {
        let partition = shard.partition(self.partition).ok_or(ReadError::UnknownPartition)?;
        let group = partition.state.borrow().group;
        // everything of earlier terms must have been applied, or the end would be too low
        shard.raft.ready(group).await.map_err(|_| ReadError::UnknownPartition)?;
        let partition = shard.partition(self.partition).ok_or(ReadError::UnknownPartition)?;
        let (start, end) = {
            let state = partition.state.borrow();
            (state.log_start_offset(), state.high_watermark())
        };
        let coordinator = GroupCoordinator::new(settings(&shard.node.config));
        let mut replay = Replay { coordinator, log_start_offset: start, offset: start };
        while replay.offset < end {
            let before = replay.offset;
            match (self.read_on(shard, source, &mut replay).await, source) {
                (Ok(()), _) if replay.offset > before => {}
                // the newest records may be nowhere else yet
                (Ok(()), Source::Replica(_)) => source = Source::Here,
                // compaction has removed the rest
                (Ok(()), _) => break,
                (Err(error), Source::WhatIsLeft) if error.is_damage() => {
                    replay.offset = self.behind_damage(shard, replay.offset, end).await;
                }
                (Err(error), _) => return Err(error),
            }
            runtime::task::yield_if_needed().await;
        }
        Ok(replay.coordinator)
    }

    /// Replays what comes next.
    async fn read_on(
        &self,
        shard: &Rc<Shard>,
        source: Source,
        replay: &mut Replay,
    ) -> Result<(), LoadError> {
        let (partition, offset) = (self.partition, replay.offset);
        let chunks = match source {
            Source::Replica(from) => {
                vec![shard.read_elsewhere(from, partition, offset).await?]
            }
            Source::Here | Source::WhatIsLeft => {
                read_here(shard, partition, offset, READ_BYTES).await?
            }
        };
        chunks.iter().try_for_each(|chunk| replay.batches(shard, chunk))?;
        Ok(())
    }

    /// The first offset behind `damaged` at which a sound batch can be read, or `end`.
    ///
    /// How far damage goes is not written anywhere: the search goes forward in ever longer steps, and back by halves.
    async fn behind_damage(&self, shard: &Rc<Shard>, damaged: i64, end: i64) -> i64 {
        let (mut lost, mut sound) = (damaged, damaged + 1);
        while sound < end && !self.is_sound(shard, sound).await {
            lost = sound;
            sound = end.min(sound + (sound - damaged));
        }
        while sound - lost > 1 {
            let middle = lost + (sound - lost) / 2;
            match self.is_sound(shard, middle).await {
                true => sound = middle,
                false => lost = middle,
            }
        }
        tracing::error!(
            partition = ?self.partition, from = damaged, to = sound,
            "groups lose what was committed at these offsets: no replica can read it"
        );
        sound
    }

    async fn is_sound(&self, shard: &Rc<Shard>, offset: i64) -> bool {
        read_here(shard, self.partition, offset, 1).await.is_ok()
    }
}

/// Batches from an offset on; at least one, unless there is none.
async fn read_here(
    shard: &Rc<Shard>,
    partition: PartitionId,
    offset: i64,
    bytes_max: usize,
) -> Result<Vec<Bytes>, ReadError> {
    if shard.partition(partition).is_some_and(|it| !it.state.borrow().leads) {
        return Err(ReadError::NotLeader);
    }
    shard.read_committed_batches(partition, offset, bytes_max).await
}
