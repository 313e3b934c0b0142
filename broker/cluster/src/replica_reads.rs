//! Reads committed batches from another replica: for catch-up, reassignment and segment repair, and
//! for consumers while a segment is corrupt.
//!
//! Lives on: the shards that own the partition. The source reads only its own files, so two
//! replicas with the same corruption cannot forward a request in a loop.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use local_store::log::{self, ReadRequest};
use metadata::{NodeId, PartitionId, TopicId};
use replica::{CopyBuffer, CopyError, ReadError};
use rpc::{CallError, CallFailure, PeerId};
use runtime::time::timeout;
use serde::{Deserialize, Serialize};

use crate::compaction_peers::{Destination, read_chunk};
use crate::messages::{CORRUPT, THROTTLED, UNAVAILABLE, decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::reassignment::Side;
use crate::reassignment::throttle::{charge_throttle, chunk_bytes_max, may_copy};
use crate::shard::ClusterShard;

/// Bytes per request, unless one batch is larger. Producers may queue behind one such chunk
/// (benchmark scenario 20).
pub(crate) const CHUNK_BYTES: usize = 128 << 10;
/// Timeout for one replica when there are others to try.
pub(crate) const REPLICA_WAIT_MAX: Duration = Duration::from_secs(2);

/// A request for the batches from an offset on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadBatches {
    pub topic: TopicId,
    pub index: i32,
    pub offset: i64,
    pub bytes_max: usize,
    /// Whether the replication throttle applies.
    pub can_wait: bool,
    /// The source rejects the request if its high watermark is below this offset.
    pub end: i64,
}

impl ReadBatches {
    /// A request for one chunk that ignores the throttle.
    pub fn at_once(id: PartitionId, offset: i64, end: i64) -> ReadBatches {
        let PartitionId { topic, index } = id;
        ReadBatches { topic, index, offset, bytes_max: CHUNK_BYTES, can_wait: false, end }
    }
}

/// Reads batches from and for other replicas.
#[derive(Clone, Copy)]
pub struct ReplicaReader<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl ReplicaReader<'_> {
    /// Handles [`BuiltInMethod::ReadBatches`].
    pub(crate) async fn read_for_copy(self, body: Bytes) -> Result<Vec<Bytes>, CallFailure> {
        let ReadBatches { topic, index, offset, bytes_max, can_wait, end } = decode_call(&body)?;
        let id = PartitionId { topic, index };
        let known = self
            .shard
            .replicas
            .partition(id)
            .map(|partition| partition.state.borrow().high_watermark());
        if let Some(known) = known.filter(|known| *known < end) {
            // After a restart a replica relearns its high watermark. A response would wrongly imply
            // that no batches follow it.
            let reason = format!("high watermark {known} is below the requested end {end}");
            return Err(CallFailure::new(UNAVAILABLE, reason));
        }
        if can_wait && !may_copy(self.shard, id, Side::Leader) {
            return Err(CallFailure::new(THROTTLED, CopyError::Throttled.to_string()));
        }
        let chunk =
            if can_wait { chunk_bytes_max(self.shard, id, Side::Leader) } else { usize::MAX };
        let bytes_max = bytes_max.min(CHUNK_BYTES).min(chunk);
        let read = self.shard.replicas.reader().read_committed_batches(id, offset, bytes_max).await;
        let read = read.map_err(|error| {
            let code = if error == ReadError::Corrupt { CORRUPT } else { UNAVAILABLE };
            CallFailure::new(code, error.to_string())
        })?;
        if can_wait {
            charge_throttle(self.shard, id, Side::Leader, read.iter().map(Bytes::len).sum());
        }
        Ok(read)
    }

    /// Handles [`BuiltInMethod::LogStart`].
    pub(crate) fn handle_log_start(self, body: &Bytes) -> Result<Vec<Bytes>, CallFailure> {
        let (topic, index) = decode_call(body)?;
        let partition = self.shard.replicas.partition(PartitionId { topic, index });
        let start = partition.map(|partition| partition.state.borrow().log_start_offset());
        Ok(vec![encode(&start.ok_or_else(|| CallFailure::new(UNAVAILABLE, "no such partition"))?)])
    }

    /// The lowest log start offset among the other replicas that respond.
    pub(crate) async fn log_start_of_peers(self, id: PartitionId) -> Option<i64> {
        let mut starts: Vec<i64> = Vec::new();
        for replica in self.other_replicas(id) {
            let ask = self.shard.copier().call_peer(
                replica,
                BuiltInMethod::LogStart,
                encode(&(id.topic, id.index)),
            );
            if let Ok(Ok(response)) = timeout(REPLICA_WAIT_MAX, ask).await {
                starts.extend(decode_call::<i64>(&response));
            }
        }
        starts.into_iter().min()
    }

    /// Reads another replica's batches up to its high watermark; empty at the end of its log.
    pub async fn read_from_replica(
        self,
        from: PeerId,
        id: PartitionId,
        offset: i64,
    ) -> Result<Bytes, CallError> {
        self.shard
            .copier()
            .call_peer(
                from,
                BuiltInMethod::ReadBatches,
                encode(&ReadBatches::at_once(id, offset, 0)),
            )
            .await
    }

    /// Serves a consumer from any other replica after the local segment read returned `failed`.
    ///
    /// # Errors
    /// `failed` if there is no other replica or all are corrupt at that offset.
    /// [`ReadError::Storage`], which clients retry, while a replica might still have the batches.
    pub(crate) async fn read_from_other_replicas(
        self,
        id: PartitionId,
        request: ReadRequest,
        mut failed: ReadError,
    ) -> Result<log::ReadBatches, ReadError> {
        for replica in self.other_replicas(id) {
            let read = self.read_from_replica(replica, id, request.offset);
            match timeout(REPLICA_WAIT_MAX, read).await {
                Ok(Ok(bytes)) => match within(&bytes, request) {
                    Some(read) => return Ok(read),
                    None => failed = ReadError::Storage,
                },
                Ok(Err(CallError::Failed(failure))) if failure.code == CORRUPT => {}
                Ok(Err(_)) | Err(_) => failed = ReadError::Storage,
            }
        }
        Err(failed)
    }

    /// Appends one chunk from `peer` to `copied`, or from another replica if `peer` cannot read it,
    /// for example because its segment is corrupt. Returns the bytes received; on success `copied`
    /// has advanced.
    ///
    /// # Errors
    /// [`CopyError::Corrupt`] if `peer` reports corruption and no other replica supplies the
    /// batches. [`CopyError::Stale`] if the local log must be rebuilt instead of continued.
    pub(crate) async fn fetch_chunk(
        self,
        peer: PeerId,
        ask: &ReadBatches,
        copied: &mut CopyBuffer,
    ) -> Result<usize, CopyError> {
        let id = PartitionId { topic: ask.topic, index: ask.index };
        let partition = self.shard.replicas.partition(id).ok_or(CopyError::NotNeeded)?;
        self.fetch_chunk_for(&Destination::extending(&partition, copied.end), peer, ask, copied)
            .await
    }

    /// Like [`ReplicaReader::fetch_chunk`], for any destination.
    pub(crate) async fn fetch_chunk_for(
        self,
        destination: &Destination<'_>,
        peer: PeerId,
        ask: &ReadBatches,
        copied: &mut CopyBuffer,
    ) -> Result<usize, CopyError> {
        let (before, format) = (copied.end, self.shard.image().format_version());
        let mut failed: Option<CopyError> = None;
        let id = PartitionId { topic: ask.topic, index: ask.index };
        let is_tiered =
            self.shard.replicas.partition(id).is_some_and(|it| it.state.borrow().is_tiered());
        let mut others = self.other_replicas(id);
        others.retain(|other| *other != peer);
        let mut is_confirmed = true;
        for source in std::iter::once(peer).chain(others) {
            let error = match read_chunk(self.shard, source, ask).await {
                Ok(chunk) => {
                    destination.check(&chunk, NodeId(source.node))?;
                    let error = match copied.take(&chunk.batches, ask.end) {
                        _ if copied.end > before => None,
                        // The records may be in the object store, and a gap would hide them for good.
                        Ok(()) if chunk.batches.is_empty() && is_tiered => {
                            Some(format!("received no batch at offset {}", ask.offset))
                        }
                        Ok(()) => {
                            // Compaction has removed everything up to the end.
                            copied.fill_gap(ask.end);
                            None
                        }
                        Err(error) => Some(format!("invalid copied batch: {error}")),
                    };
                    let Some(error) = error else {
                        destination.accept(&chunk, copied.end, format);
                        return Ok(chunk.batches.len());
                    };
                    CopyError::Invalid(error)
                }
                Err(CallError::Failed(failure)) if failure.code == CORRUPT => {
                    failed.get_or_insert(CopyError::Corrupt { offset: ask.offset, is_confirmed });
                    continue;
                }
                Err(CallError::Failed(failure)) if failure.code == UNAVAILABLE => {
                    CallError::Failed(failure).into()
                }
                // The caller retries this peer later.
                Err(error) if source == peer => return Err(error.into()),
                Err(error) => error.into(),
            };
            is_confirmed &= !self.shard.image().is_live(NodeId(source.node));
            failed.get_or_insert(error);
        }
        Err(match failed.expect("at least one replica was tried") {
            CopyError::Corrupt { offset, .. } => {
                destination.skip(ask.end, format);
                CopyError::Corrupt { offset, is_confirmed }
            }
            error => error,
        })
    }

    /// The shards of other nodes that have a partition, those of fenced nodes last.
    pub fn other_replicas(self, id: PartitionId) -> Vec<PeerId> {
        let image = self.shard.image();
        let (Some(_), Some(group)) = (self.shard.cluster(), image.group_of(id)) else {
            return Vec::new();
        };
        let voters = image.voters(group).iter().filter(|node| **node != image.node);
        let on_shard = |node: &NodeId| {
            Some(PeerId { node: node.0, shard: self.shard.peers.host_on(*node, group)? })
        };
        let mut replicas: Vec<PeerId> = voters.filter_map(on_shard).collect();
        replicas.sort_by_key(|replica| !image.is_live(NodeId(replica.node)));
        replicas
    }
}

/// Trims another replica's batches to the limits of a read; `None` if it sent no batches, or
/// invalid or unrequested ones.
fn within(bytes: &Bytes, request: ReadRequest) -> Option<log::ReadBatches> {
    let (mut end, mut next_offset) = (0, request.offset);
    for batch in record::batches(bytes) {
        let header = batch.ok().filter(|batch| batch.verify_crc().is_ok())?.header;
        if header.last_offset() < next_offset {
            return None;
        }
        let fits = end + header.size <= request.bytes_max || (end == 0 && request.min_one_batch);
        if !fits || header.base_offset >= request.offset_end {
            break;
        }
        (end, next_offset) = (end + header.size, header.next_offset());
    }
    (!bytes.is_empty()).then(|| log::ReadBatches { bytes: bytes.slice(..end), next_offset })
}

#[cfg(test)]
mod tests {
    use super::*;
    use replica::without_records;

    #[test]
    fn a_read_from_another_replica_obeys_the_limits_of_the_consumer() {
        let batches = [10, 15, 20].map(|at| without_records(at, 5, 0));
        let (size, sent) = (batches[0].len(), Bytes::from(batches.concat()));
        let all =
            ReadRequest { offset: 12, bytes_max: 1 << 20, min_one_batch: false, offset_end: 99 };
        let got =
            |request| within(&sent, request).map(|it| (it.bytes.len() / size, it.next_offset));
        assert_eq!(got(all), Some((3, 25)));
        assert_eq!(got(ReadRequest { offset_end: 20, ..all }), Some((2, 20)));
        assert_eq!(got(ReadRequest { bytes_max: 1, ..all }), Some((0, 12)));
        assert_eq!(got(ReadRequest { bytes_max: 1, min_one_batch: true, ..all }), Some((1, 15)));
        assert_eq!(got(ReadRequest { offset: 15, ..all }), None, "the source sent older batches");
        assert_eq!(within(&Bytes::new(), all), None, "the source has not reached the offset");
    }
}
