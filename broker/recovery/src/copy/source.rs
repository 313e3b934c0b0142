//! The calls that a copy makes, and the side that serves them.
//!
//! Lives on: the shard that owns the partition. It reads only its own files.

use std::rc::Rc;

use bytes::Bytes;
use cluster::messages::{CORRUPT, THROTTLED, UNAVAILABLE, encode};
use cluster::{CheckpointedEnds, ClusterShard, Method, PeerCall, RawBytes, ReadBatches};
use local_store::log::{AbortedTransaction, StoredRange};
use metadata::PartitionId;
use partition::SourceOffsets;
use replica::{
    AbortLookup, AbortQuery, OnlineLog, Partition, PartitionReader, Partitions, ReadError,
};
use rpc::CallFailure;
use serde::{Deserialize, Serialize};

use super::error::CopyError;
use super::streams::{StreamBatches, Streams};
use super::throttle::{CopyThrottle, Side};
use super::window::STREAM_CHUNK_BYTES;
use crate::repair::Repairer;

/// Like [`ReadBatches`], with [`SourceOffsets`] before the batches of the response.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CopyBatches(pub ReadBatches);

impl PeerCall for CopyBatches {
    const METHOD: Method = Method::CopyBatches;
    type Response = RawBytes;
}

/// Asks where a replica's log is readable again after corruption at an offset.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FindResumePoint(pub PartitionId, pub i64);

impl PeerCall for FindResumePoint {
    const METHOD: Method = Method::ResumePoint;
    /// The offset and the read offset of a `local_store::log::ResumePoint`.
    type Response = (i64, i64);
}

/// Asks for aborted transactions: the partition, the first offset, the end offset, and whether the
/// offsets must be stable.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct FindAborted(pub PartitionId, pub i64, pub i64, pub bool);

impl PeerCall for FindAborted {
    const METHOD: Method = Method::AbortedTransactions;
    /// The fields of each [`AbortedTransaction`], in the order of the index file.
    type Response = Vec<[i64; 4]>;
}

/// Asks for a replica's lost ranges.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ListLostRanges(pub PartitionId);

impl PeerCall for ListLostRanges {
    const METHOD: Method = Method::LostRanges;
    type Response = Vec<StoredRange>;
}

/// Serves the replicas that copy from this shard.
pub(crate) struct CopySource {
    streams: Streams,
    throttle: Rc<CopyThrottle>,
    repairer: Rc<Repairer>,
    partitions: Partitions,
    aborts: Rc<AbortLookup>,
    reader: Rc<PartitionReader>,
}

impl CopySource {
    pub(crate) fn new(
        cluster: &ClusterShard,
        throttle: &Rc<CopyThrottle>,
        repairer: &Rc<Repairer>,
    ) -> Rc<CopySource> {
        let replicas = &cluster.replicas;
        let part = Rc::new(CopySource {
            streams: Streams::default(),
            throttle: throttle.clone(),
            repairer: repairer.clone(),
            partitions: replicas.partitions.clone(),
            aborts: replicas.aborts.clone(),
            reader: replicas.reader.clone(),
        });
        let peers = &cluster.peers;
        peers.register_fallible(&part, async |ask, part, _| part.read(ask).await.map(RawBytes));
        peers.register_fallible(&part, async |CopyBatches(ask), part, _| {
            part.read_with_offsets(ask).await.map(RawBytes)
        });
        peers.register_fallible(&part, async |call: StreamBatches, part, _| {
            part.streams
                .serve(call, async |ask| part.read_with_offsets(ask).await)
                .await
                .map(RawBytes)
        });
        peers.register_fallible(&part, async |call, part, _| part.resume_point(call).await);
        peers.register_fallible(&part, async |call, part, _| part.aborted(call).await);
        peers.register_fallible(&part, async |ListLostRanges(id), part, _| {
            part.partition(id).map(|it| it.state().lost_ranges().stored(0..i64::MAX))
        });
        peers.register(&part, async |CheckpointedEnds(ids), part| {
            let mut ends = Vec::with_capacity(ids.len());
            for id in ids {
                ends.push(part.checkpointed_end(id).await);
            }
            ends
        });
        part
    }

    /// Reads one chunk of committed batches.
    pub(crate) async fn read(&self, ask: ReadBatches) -> Result<Vec<Bytes>, CallFailure> {
        let ReadBatches { topic, index, offset, bytes_max, can_wait, end } = ask;
        let id = PartitionId { topic, index };
        let known = self.partitions.get(id).map(|partition| partition.state().high_watermark());
        if let Some(known) = known.filter(|known| *known < end) {
            // After a restart a replica relearns its high watermark. A response would wrongly imply
            // that no batches follow it.
            let reason = format!("high watermark {known} is below the requested end {end}");
            return Err(CallFailure::new(UNAVAILABLE, reason));
        }
        if can_wait && !self.throttle.may_copy(id, Side::Leader) {
            return Err(CallFailure::new(THROTTLED, CopyError::Throttled.to_string()));
        }
        let chunk =
            if can_wait { self.throttle.chunk_bytes_max(id, Side::Leader) } else { usize::MAX };
        let bytes_max = bytes_max.min(STREAM_CHUNK_BYTES).min(chunk);
        let read = self.reader.read_committed_batches(id, offset, bytes_max).await;
        let read = read.map_err(read_failure)?;
        if can_wait {
            self.throttle.charge(id, Side::Leader, read.iter().map(Bytes::len).sum());
        }
        Ok(read)
    }

    async fn read_with_offsets(&self, ask: ReadBatches) -> Result<Vec<Bytes>, CallFailure> {
        let ReadBatches { topic, index, .. } = ask;
        let gone = || CallFailure::new(UNAVAILABLE, "the partition does not exist here");
        let partition = self.partitions.get(PartitionId { topic, index }).ok_or_else(gone)?;
        let compacted = partition.cleaned_or_purged_offset();
        let mut response = self.read(ask).await?;
        partition.check_owned().map_err(|_| gone())?;
        let purged = partition.state().purge().offset();
        response.insert(0, encode(&SourceOffsets { compacted, purged }));
        Ok(response)
    }

    fn partition(&self, id: PartitionId) -> Result<Rc<Partition>, CallFailure> {
        self.partitions.get(id).ok_or_else(|| CallFailure::new(UNAVAILABLE, "no such partition"))
    }

    async fn resume_point(&self, call: FindResumePoint) -> Result<(i64, i64), CallFailure> {
        let FindResumePoint(id, offset) = call;
        let log = OnlineLog::of(&self.partition(id)?);
        let log = log.map_err(|error| CallFailure::new(UNAVAILABLE, error.to_string()))?;
        let point = log.resume_point_of(&self.reader, offset).await.map_err(read_failure)?;
        Ok((point.offset, point.read_offset))
    }

    async fn aborted(&self, call: FindAborted) -> Result<Vec<[i64; 4]>, CallFailure> {
        let FindAborted(id, start, end, must_be_stable) = call;
        let query = AbortQuery { offsets: start..end, must_be_stable };
        let found = self.aborts.for_peer(id, &query).await.map_err(read_failure)?;
        let entry = |it: &AbortedTransaction| {
            [it.producer_id, it.first_offset, it.last_offset, it.last_stable_offset]
        };
        Ok(found.iter().map(entry).collect())
    }

    async fn checkpointed_end(&self, id: PartitionId) -> Option<i64> {
        let partition = self.partitions.get(id)?;
        let log = OnlineLog::of(&partition).ok()?;
        log.load_holes().await.ok()?;
        let end = partition.log_summary().checkpointed_end;
        Some(self.repairer.first_hole(&partition).map_or(end, |hole| hole.min(end)))
    }
}

fn read_failure(error: ReadError) -> CallFailure {
    let code = if error == ReadError::Corrupt { CORRUPT } else { UNAVAILABLE };
    CallFailure::new(code, error.to_string())
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;
    use replica::fixture::{TOPIC, log_of, on_a_shard};

    use super::*;
    use crate::Recovery;

    #[test]
    fn a_replica_reports_its_segments_only_up_to_a_hole() {
        on_a_shard(|bench| async move {
            let recovery = Recovery::new(&ClusterShard::new(&bench.shard));
            let id = PartitionId { topic: TOPIC, index: 0 };
            let log = log_of(&bench.shard.partitions.get(id).unwrap());
            bench.write(0, 10).await;
            bench.shard.flusher.flush().await.unwrap();
            log.append_missing(1..5).await.unwrap();
            log.sync().await.unwrap();
            log.mark_checkpointed(&log.synced_state());
            log.hibernate().await.unwrap();
            assert_eq!(log.checkpointed_end(), 5);
            assert_eq!(recovery.part::<CopySource>().checkpointed_end(id).await, Some(1));
        });
    }

    #[test]
    fn the_bytes_of_the_calls_are_unchanged() {
        let query = FindAborted(PartitionId { topic: TopicId([7; 16]), index: 1 }, 2, 3, true);
        assert_eq!(encode(&query), [&[7; 16][..], &[2, 4, 6, 1]].concat());
        assert_eq!(encode(&FindResumePoint(query.0, 2)), encode(&(query.0.topic, 1i32, 2i64)));
        assert_eq!(encode(&ListLostRanges(query.0)), [&[7; 16][..], &[2]].concat());
        let ranges: <ListLostRanges as PeerCall>::Response = vec![(1, 300, 3)];
        assert_eq!(encode(&ranges), [1, 2, 0xd8, 4, 6][..]);
        let entries: Vec<[i64; 4]> = vec![[1, 2, 3, 4]];
        assert_eq!(encode(&entries), [1, 2, 4, 6, 8][..]);
    }
}
