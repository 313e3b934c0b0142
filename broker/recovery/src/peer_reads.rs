//! Serves the reads that fail on this replica from the others.
//!
//! Lives on: the shard that owns the partition.

use std::rc::{Rc, Weak};
use std::time::Duration;

use bytes::Bytes;
use cluster::messages::CORRUPT;
use cluster::{ClusterShard, PeerCall, Peers, ReadBatches};
use context::Images;
use futures_util::future::LocalBoxFuture;
use local_store::log::{self, AbortedTransaction, ReadRequest, ResumePoint};
use metadata::PartitionId;
use replica::{AbortQuery, ReadError, ReadFallback};
use rpc::{CallError, PeerId};
use runtime::time::timeout;

use crate::copy::{CALL_TIMEOUT, FindAborted, FindResumePoint};

/// Timeout for one replica when there are others to try.
const REPLICA_WAIT_MAX: Duration = Duration::from_secs(2);

/// Asks the other replicas in turn.
pub(crate) struct PeerReads {
    images: Images,
    peers: Rc<Peers>,
}

impl PeerReads {
    pub(crate) fn new(cluster: &ClusterShard) -> Rc<PeerReads> {
        let replicas = &cluster.replicas;
        let part =
            Rc::new(PeerReads { images: replicas.images.clone(), peers: cluster.peers.clone() });
        replicas.read_fallback.set(Rc::downgrade(&part) as Weak<dyn ReadFallback>);
        part
    }

    /// The first response that `accept` takes. Returns `failed` if there is no other replica or all
    /// are corrupt, and [`ReadError::Storage`], which clients retry, while one might still respond.
    async fn ask_any<C: PeerCall + Copy, T>(
        &self,
        id: PartitionId,
        call: C,
        mut failed: ReadError,
        accept: impl Fn(C::Response) -> Option<T>,
    ) -> Result<T, ReadError> {
        for peer in self.peers.other_replicas(id) {
            match self.ask(peer, call).await.map(|response| response.map(&accept)) {
                Some(Ok(Some(accepted))) => return Ok(accepted),
                Some(Err(CallError::Failed(failure))) if failure.code == CORRUPT => {}
                Some(Ok(None) | Err(_)) | None => failed = ReadError::Storage,
            }
        }
        Err(failed)
    }

    async fn ask<C: PeerCall>(
        &self,
        peer: PeerId,
        call: C,
    ) -> Option<Result<C::Response, CallError>> {
        timeout(REPLICA_WAIT_MAX, self.peers.call_remote(peer, call, CALL_TIMEOUT)).await.ok()
    }
}

impl ReadFallback for PeerReads {
    fn read(
        &self,
        id: PartitionId,
        request: ReadRequest,
        failed: ReadError,
    ) -> LocalBoxFuture<'_, Result<log::ReadBatches, ReadError>> {
        let call = ReadBatches::at_once(id, request.offset, 0);
        Box::pin(self.ask_any(id, call, failed, move |read| within(&read.into_bytes(), request)))
    }

    fn aborted(
        &self,
        id: PartitionId,
        query: AbortQuery,
        failed: ReadError,
    ) -> LocalBoxFuture<'_, Result<Vec<AbortedTransaction>, ReadError>> {
        let call = FindAborted(id, query.offsets.start, query.offsets.end, query.must_be_stable);
        let parse = |[producer_id, first_offset, last_offset, last_stable_offset]: [i64; 4]| {
            AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset }
        };
        Box::pin(
            self.ask_any(id, call, failed, move |all| Some(all.into_iter().map(parse).collect())),
        )
    }

    fn resume_points(
        &self,
        id: PartitionId,
        offset: i64,
    ) -> LocalBoxFuture<'_, Result<Vec<ResumePoint>, ReadError>> {
        Box::pin(async move {
            let (image, peers) = (self.images.current(), self.peers.other_replicas(id));
            let voters = image.group_of(id).map(|group| image.voters(group).len());
            if voters != Some(peers.len() + 1) {
                return Err(ReadError::Storage);
            }
            let mut points = Vec::new();
            for peer in peers {
                let Some(Ok((offset, read_offset))) =
                    self.ask(peer, FindResumePoint(id, offset)).await
                else {
                    return Err(ReadError::Storage);
                };
                points.push(ResumePoint { offset, read_offset });
            }
            Ok(points)
        })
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
    let kept = runtime::buffer_pool::slice(bytes, 0..end);
    (!bytes.is_empty()).then_some(log::ReadBatches { bytes: kept, next_offset })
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
