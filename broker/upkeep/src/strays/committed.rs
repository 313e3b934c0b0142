//! Reads a partition's committed batches for the comparison with a stray.
//!
//! A node that has a replica reads only that: its corruption is then found and repaired before the
//! stray goes. Any other node reads the replicas of its peers.
//!
//! Lives on: every shard. The metadata shard calls it.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use cluster::{CHUNK_BYTES, Peers, ReadBatches};
use context::{Images, Router, ShardContext, Sharded};
use local_store::log::{Holes, ReadRequest};
use metadata::{NodeId, PartitionId};
use record::BatchHeader;
use replica::{
    Obsolete, OnlineLog, OtherSources, Partition, PartitionReader, Partitions, ReadError,
};
use runtime::fs::IoClass;
use runtime::shards::ShardId;

use crate::log_start_peers::{REPLICA_WAIT_MAX, log_start_of_peers};

/// What a partition has at an offset.
#[derive(Debug)]
pub(super) enum Committed {
    /// Its log starts at this later offset.
    StartsAt(i64),
    /// The headers of valid batches, from the first that reaches the offset; at least one.
    Batches(Vec<BatchHeader>),
    /// Nothing yet, according to a replica that is in sync.
    End,
    /// No replica can read it.
    Corrupt,
    /// A replica is down or lags, or this node's replica has yet to be repaired.
    Unknown,
}

/// What is found out once for many reads.
#[derive(Clone)]
pub(super) enum Source {
    /// This node's replica, with the holes that its directory shows, if that can be listed.
    Own {
        shard: ShardId,
        stored: Option<Arc<Holes>>,
    },
    Peers {
        log_start: i64,
        leader: Option<NodeId>,
    },
}

/// Reads committed batches, wherever their replicas are.
pub(crate) struct CommittedReader {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub reader: Rc<PartitionReader>,
    pub read_fallback: OtherSources,
    pub peers: Rc<Peers>,
}

impl CommittedReader {
    /// Where to read a partition for the next moments; `None` if it cannot be read now.
    pub(super) async fn source_of(self: &Rc<Self>, id: PartitionId) -> Option<Source> {
        let image = self.images.current();
        let placement = image.placement_by_id(id)?;
        if !placement.replicas.contains(&image.node) {
            let log_start = log_start_of_peers(&self.peers, id).await?.end_offset();
            return Some(Source::Peers { log_start, leader: placement.leader });
        }

        let list = move |there: Rc<Self>| async move {
            let log = OnlineLog::of(&there.partitions.get(id)?).ok()?;
            // An open file outlasts its name, so it does not show that the records are stored.
            log.close_files();
            Some(Holes::in_dir(&log.partition().dir()).await.ok())
        };
        let stored = self.on(placement.shard, list).await?;
        Some(Source::Own { shard: placement.shard, stored: stored.map(Arc::new) })
    }

    /// Reads one chunk from `offset` on.
    pub(super) async fn read(
        self: &Rc<Self>,
        id: PartitionId,
        source: &Source,
        offset: i64,
    ) -> Committed {
        match source.clone() {
            Source::Peers { log_start, .. } if log_start > offset => Committed::StartsAt(log_start),
            Source::Peers { leader, .. } => self.read_peers(id, offset, leader).await,
            Source::Own { shard, stored } => {
                let read = move |there: Rc<Self>| async move {
                    IoClass::Upkeep.run(there.read_own(id, offset, stored.as_deref())).await
                };
                self.on(shard, read).await.unwrap_or(Committed::Unknown)
            }
        }
    }

    async fn read_peers(&self, id: PartitionId, offset: i64, leader: Option<NodeId>) -> Committed {
        match self.read_fallback.read(id, request_for(offset), ReadError::Corrupt).await {
            Ok(read) => headers_of(&[read.bytes]).unwrap_or(Committed::Unknown),
            Err(ReadError::Corrupt) => Committed::Corrupt,
            Err(_) if self.is_end_of_leader(id, offset, leader).await => Committed::End,
            Err(_) => Committed::Unknown,
        }
    }

    async fn is_end_of_leader(&self, id: PartitionId, offset: i64, leader: Option<NodeId>) -> bool {
        let mut replicas = self.peers.other_replicas(id).into_iter();
        let Some(leader) = replicas.find(|it| Some(NodeId(it.node)) == leader) else {
            return false;
        };
        let read =
            self.peers.call_remote(leader, ReadBatches::at_once(id, offset, 0), REPLICA_WAIT_MAX);
        read.await.is_ok_and(|read| read.into_bytes().is_empty())
    }

    /// `None` if this shard's replica cannot supply the batches now.
    async fn read_own(
        &self,
        id: PartitionId,
        offset: i64,
        stored: Option<&Holes>,
    ) -> Option<Committed> {
        let log = OnlineLog::of(&self.partitions.get(id)?).ok()?;
        let partition = log.partition();

        // Reads of a lost range may come from this very stray.
        let may_be_needed = || partition.state().lost_ranges().within(offset..i64::MAX).count() > 0;
        if may_be_needed() {
            return None;
        }
        if partition.local_start_offset() > offset {
            return Some(Committed::StartsAt(partition.local_start_offset()));
        }
        if offset >= partition.state().high_watermark() {
            return self.is_in_sync(partition).then_some(Committed::End);
        }

        let chunks = match offset < partition.log_summary().end_offset {
            true => vec![self.read_segments(partition, offset, stored?).await?],
            false => self.reader.read_committed_batches(id, offset, CHUNK_BYTES).await.ok()?,
        };
        if may_be_needed() || log.check().is_err() {
            return None;
        }
        headers_of(&chunks)
    }

    /// Reads the files, because the caches may have records that the files have lost.
    async fn read_segments(
        &self,
        partition: &Rc<Partition>,
        offset: i64,
        stored: &Holes,
    ) -> Option<Bytes> {
        if partition.known_holes().overlap(&(offset..offset + 1)) {
            return None;
        }
        let read = self.reader.read_segments(partition, request_for(offset)).await.ok()?;
        (!stored.overlap(&(offset..read.next_offset))).then_some(read.bytes)
    }

    fn is_in_sync(&self, partition: &Partition) -> bool {
        let image = self.images.current();
        let group = image.groups.get(&partition.state().group());
        partition.state().leads()
            || group.is_some_and(|it| it.leader.is_some() && it.in_sync().contains(&image.node))
    }
}

impl Sharded for CommittedReader {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

fn request_for(offset: i64) -> ReadRequest {
    ReadRequest { offset, bytes_max: CHUNK_BYTES, min_one_batch: true, offset_end: i64::MAX }
}

/// `None` without a batch.
fn headers_of(chunks: &[Bytes]) -> Option<Committed> {
    let batches = chunks.iter().flat_map(|bytes| record::batches(bytes).map_while(Result::ok));
    let headers = Vec::from_iter(batches.map(|batch| batch.header));
    (!headers.is_empty()).then_some(Committed::Batches(headers))
}
