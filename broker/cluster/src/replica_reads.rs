//! The calls that read from another replica of a partition.

use std::time::Duration;

use bytes::Bytes;
use metadata::{PartitionId, TopicId};
use rpc::CallFailure;
use serde::{Deserialize, Serialize};

use crate::messages::{UNAVAILABLE, decode_call, encode};
use crate::{ClusterShard, Extended, Method, PeerCall, Peers, RawBytes};

/// Bytes per request, unless one batch is larger. Producers may queue behind one such chunk
/// (benchmark scenario 20).
pub const CHUNK_BYTES: usize = 128 << 10;
/// Timeout for one replica when there are others to try.
pub(crate) const REPLICA_WAIT_MAX: Duration = Duration::from_secs(2);

/// A request for the committed batches from an offset on. The response is empty at the end of the log.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ReadBatches {
    /// The partition's topic.
    pub topic: TopicId,
    /// The partition's index.
    pub index: i32,
    /// An offset of the first batch.
    pub offset: i64,
    /// Exceeded only by a single batch.
    pub bytes_max: usize,
    /// Whether the replication throttle applies.
    pub can_wait: bool,
    /// The source rejects the request if its high watermark is below this offset.
    pub end: i64,
}

impl PeerCall for ReadBatches {
    const METHOD: Method = Method::ReadBatches;
    type Response = RawBytes;
}

impl ReadBatches {
    /// A request for one chunk that ignores the throttle.
    pub fn at_once(id: PartitionId, offset: i64, end: i64) -> ReadBatches {
        let PartitionId { topic, index } = id;
        ReadBatches { topic, index, offset, bytes_max: CHUNK_BYTES, can_wait: false, end }
    }

    /// The partition to read.
    pub fn partition(&self) -> PartitionId {
        PartitionId { topic: self.topic, index: self.index }
    }
}

/// Asks how far a replica has compacted a partition, and whether the replica is absent.
#[derive(Debug, Serialize, Deserialize)]
pub struct CleanedOffset(pub PartitionId);

impl PeerCall for CleanedOffset {
    const METHOD: Method = Method::CleanedOffset;
    type Response = Extended<i64, bool>;
}

#[derive(Debug, Serialize, Deserialize)]
struct LogStart(PartitionId);

impl PeerCall for LogStart {
    const METHOD: Method = Method::LogStart;
    type Response = i64;
}

/// Handles [`Method::LogStart`].
pub(crate) fn handle_log_start(
    shard: &ClusterShard,
    body: &Bytes,
) -> Result<Vec<Bytes>, CallFailure> {
    let partition = shard.replicas.partitions.get(decode_call(body)?);
    let start = partition.map(|partition| partition.state.borrow().log_start_offset());
    Ok(vec![encode(&start.ok_or_else(|| CallFailure::new(UNAVAILABLE, "no such partition"))?)])
}

/// The lowest log start offset among the other replicas that respond.
pub async fn log_start_of_peers(peers: &Peers, id: PartitionId) -> Option<i64> {
    let mut starts: Vec<i64> = Vec::new();
    for replica in peers.other_replicas(id) {
        starts.extend(peers.call_remote(replica, LogStart(id), REPLICA_WAIT_MAX).await);
    }
    starts.into_iter().min()
}
