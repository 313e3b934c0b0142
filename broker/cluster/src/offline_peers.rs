//! What an offline replica needs from the other replicas: how far they have stored the partition,
//! and the batches that it dropped in the meantime.
//!
//! Lives on: the shard that owns the partition.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use local_store::log::BATCH_OFFSETS_MAX;
use metadata::{NodeId, PartitionId};
use record::BatchHeader;
use replica::{CopyBuffer, CopyError, GAP_MAX};
use rpc::{CallError, CallFailure, PeerId};

use crate::messages::{CORRUPT, UNAVAILABLE, decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::replica_reads::ReadBatches;
use crate::shard::ClusterShard;

const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Handles [`BuiltInMethod::CheckpointedEnds`]; an offline or unknown partition has no end.
pub(crate) fn checkpointed_ends(
    shard: &Rc<ClusterShard>,
    body: &Bytes,
) -> Result<Vec<Bytes>, CallFailure> {
    let end = |id| {
        let partition = shard.replicas.partition(id).filter(|partition| !partition.is_offline())?;
        Some(partition.log.checkpointed_end())
    };
    let ends: Vec<Option<i64>> = decode_call::<Vec<_>>(body)?.into_iter().map(end).collect();
    Ok(vec![encode(&ends)])
}

/// For each partition, the offset below which every responding in-sync replica has checkpointed
/// its segments. Partitions without such a replica are left out.
pub(crate) async fn checkpointed_by_peers(
    shard: &Rc<ClusterShard>,
    partitions: &[PartitionId],
) -> BTreeMap<PartitionId, i64> {
    let Some(cluster) = shard.cluster() else { return BTreeMap::new() };
    let image = shard.image();
    let mut requests: BTreeMap<PeerId, Vec<PartitionId>> = BTreeMap::new();
    for placement in partitions.iter().filter_map(|id| image.placement_by_id(*id)) {
        for peer in shard.replica_reader().other_replicas(placement.id) {
            if placement.in_sync.contains(&NodeId(peer.node)) {
                requests.entry(peer).or_default().push(placement.id);
            }
        }
    }
    let calls = requests.iter().map(|(peer, ids)| async move {
        let call = cluster.peers.call(
            *peer,
            BuiltInMethod::CheckpointedEnds.number(),
            vec![encode(ids)],
            CALL_TIMEOUT,
        );
        decode_call::<Vec<Option<i64>>>(&call.await.ok()?).ok()
    });
    let mut stored = BTreeMap::new();
    for (ids, ends) in requests.values().zip(join_all(calls).await) {
        for (id, end) in ids.iter().zip(ends.unwrap_or_default()) {
            if let Some(end) = end {
                let lowest = stored.entry(*id).or_insert(end);
                *lowest = end.min(*lowest);
            }
        }
    }
    stored
}

/// Adds the next batches below `limit` to `copied`, from any replica that can read them. If they
/// are corrupt on every live replica, adds nothing and returns the end of the corrupt range.
pub(crate) async fn fetch_from_peers(
    shard: &Rc<ClusterShard>,
    id: PartitionId,
    copied: &mut CopyBuffer,
    limit: i64,
) -> Result<Option<i64>, CopyError> {
    // The first batch may begin below the log start offset, where nothing can be requested.
    let log_start =
        shard.replicas.partition(id).map_or(0, |it| it.state.borrow().log_start_offset());
    let request = ReadBatches::at_once(id, copied.end.max(log_start), limit);
    let mut failure = CopyError::UnknownNode;
    for peer in shard.replica_reader().other_replicas(id) {
        match shard.replica_reader().fetch_chunk(peer, &request, copied).await {
            Ok(_) => return Ok(None),
            Err(CopyError::Corrupt { offset, is_confirmed: true }) => {
                let body = encode(&(id.topic, id.index, offset));
                let (resume, read_offset): (i64, i64) = decode_call(
                    &shard.copier().call_peer(peer, BuiltInMethod::ResumePoint, body).await?,
                )?;
                if resume > offset {
                    return Ok(Some(resume.min(limit).min(copied.end + GAP_MAX)));
                }
                // The batch is valid, and a read from another offset reaches it.
                let request = ReadBatches { offset: read_offset, ..request };
                return shard
                    .replica_reader()
                    .fetch_chunk(peer, &request, copied)
                    .await
                    .map(|_| None);
            }
            Err(stale @ CopyError::Stale { .. }) => return Err(stale),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// The base offset of the batch that contains `offset`, according to another replica.
pub(crate) async fn batch_start(
    shard: &Rc<ClusterShard>,
    id: PartitionId,
    offset: i64,
) -> Result<i64, CopyError> {
    let mut failure = CopyError::UnknownNode;
    for peer in shard.replica_reader().other_replicas(id) {
        match shard.replica_reader().read_from_replica(peer, id, offset).await {
            Ok(bytes) => match BatchHeader::parse(&bytes) {
                Ok(first) => return Ok(first.base_offset.min(offset)),
                Err(error) => failure = CopyError::Invalid(error.to_string()),
            },
            // Low enough for the batch, should a repair supply it later.
            Err(CallError::Failed(failure)) if failure.code == CORRUPT => {
                return Ok((offset - BATCH_OFFSETS_MAX).max(0));
            }
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}

/// Lets the catch-up of a group continue when no replica could provide one partition and the
/// leader's replica of it is offline. This replica skips to `end` and is offline until the
/// skipped batches can be read again. Returns whether `error` was such a case.
pub(crate) async fn skip_unavailable(
    shard: &Rc<ClusterShard>,
    leader: NodeId,
    id: PartitionId,
    end: i64,
    error: &CopyError,
) -> Result<bool, CopyError> {
    let unavailable =
        matches!(error, CopyError::Call(CallError::Failed(failure)) if failure.code == UNAVAILABLE);
    match shard.replicas.partition(id) {
        Some(partition) if unavailable && shard.image().offline.contains(leader, id) => {
            let cause = "it lags, and the replicas that are ahead are offline";
            shard.replicas.offline().skip_offline(&partition, end, &cause).await?;
            Ok(true)
        }
        _ => Ok(false),
    }
}
