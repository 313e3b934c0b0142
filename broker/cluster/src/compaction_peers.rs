//! The peer calls that keep independently compacted replicas consistent: how far the others have
//! compacted, and reads that say what their source has purged. `broker/partition/src/purge.rs` has
//! the rules.
//!
//! Lives on: the shards that own the partition.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use metadata::{FormatVersion, NodeId, PartitionId};
use replica::{
    CopyError, Partition, PeerCompaction, Preceding, Purge, SourceOffsets, compacted_offset,
};
use rpc::{CallError, CallFailure, PeerId};
use runtime::time::timeout;

use crate::messages::{UNAVAILABLE, decode_call, decode_extended, encode};
use crate::methods::BuiltInMethod;
use crate::replica_reads::{REPLICA_WAIT_MAX, ReadBatches};
use crate::shard::ClusterShard;

/// Handles [`BuiltInMethod::CleanedOffset`].
pub(crate) fn handle_cleaned_offset(
    shard: &ClusterShard,
    body: &Bytes,
) -> Result<Vec<Bytes>, CallFailure> {
    let (cleaned_offset, is_absent) = match shard.replicas.partition(decode_call(body)?) {
        None => (0, true),
        // A rebuild that is under way must be awaited, or it would become stale again and again.
        Some(partition) if partition.is_offline() => (0, partition.log.is_offline()),
        // Compaction skips a corrupt segment, and reads of it rely on the others' tombstones.
        Some(it) => {
            (it.log.cleaned_offset().min(it.log.corrupt_segment().unwrap_or(i64::MAX)), false)
        }
    };
    Ok(vec![encode(&(cleaned_offset, is_absent))])
}

/// Asks the other replicas, including those that a reassignment adds.
pub(crate) async fn compaction_of_peers(
    shard: &Rc<ClusterShard>,
    id: PartitionId,
) -> PeerCompaction {
    let image = shard.image();
    // A node that is in both groups has the partition on the shard of the current one.
    let groups = image.reassignment_of(id).map(|it| it.to).into_iter().chain(image.group_of(id));
    let mut replicas = BTreeMap::new();
    for group in groups {
        replicas.extend(image.voters(group).iter().map(|node| (*node, group)));
    }
    replicas.remove(&image.node);
    let mut peers = PeerCompaction::NONE;
    for (node, group) in replicas {
        if !image.nodes.contains_key(&node) {
            peers.has_unregistered = true;
            continue;
        }
        let cleaned = match shard.peers.host_on(node, group).filter(|_| image.is_live(node)) {
            Some(host) => cleaned_offset_of(shard, PeerId { node: node.0, shard: host }, id).await,
            None => None,
        };
        match cleaned {
            Some(cleaned) => peers.cleaned_offset = peers.cleaned_offset.min(cleaned),
            None => peers.has_absent = true,
        }
    }
    peers
}

/// `None` if the replica is absent.
async fn cleaned_offset_of(shard: &Rc<ClusterShard>, peer: PeerId, id: PartitionId) -> Option<i64> {
    let call = shard.copier().call_peer(peer, BuiltInMethod::CleanedOffset, encode(&id));
    let response = timeout(REPLICA_WAIT_MAX, call).await.ok()?.ok()?;
    let (cleaned_offset, is_absent) = decode_extended::<i64, bool>(&response).ok()?;
    (is_absent != Some(true)).then_some(cleaned_offset)
}

/// Handles [`BuiltInMethod::CopyBatches`].
pub(crate) async fn handle_copy_batches(
    shard: &Rc<ClusterShard>,
    body: Bytes,
) -> Result<Vec<Bytes>, CallFailure> {
    let ReadBatches { topic, index, .. } = decode_call(&body)?;
    let gone = || CallFailure::new(UNAVAILABLE, "the partition does not exist here");
    let partition = shard.replicas.partition(PartitionId { topic, index }).ok_or_else(gone)?;
    let purged = || partition.state.borrow().purge().offset();
    // A copied log reflects the tombstones that its source purged before it is compacted itself.
    let compacted = compacted_offset(&partition.log).max(purged());
    let mut response = shard.replica_reader().read_for_copy(body).await?;
    if !shard.replicas.still_has(&partition) {
        return Err(gone());
    }
    response.insert(0, encode(&SourceOffsets { compacted, purged: purged() }));
    Ok(response)
}

/// Batches from another replica.
pub(crate) struct Chunk {
    pub batches: Bytes,
    source: SourceOffsets,
    /// The source runs a release without a purge offset, and its cleaned offset stands in.
    is_estimate: bool,
}

/// Reads one chunk from `peer` for a copy or a repair.
pub(crate) async fn read_chunk(
    shard: &Rc<ClusterShard>,
    peer: PeerId,
    ask: &ReadBatches,
) -> Result<Chunk, CallError> {
    let id = PartitionId { topic: ask.topic, index: ask.index };
    let call = |method, body| shard.copier().call_peer(peer, method, body);
    let is_compacted = shard.replicas.partition(id).is_some_and(|it| it.log.config().compact);
    // Before version 7, an attempt that an older node rejects is worth it only for compacted logs.
    if is_compacted || shard.image().format_version() >= FormatVersion::V7 {
        match call(BuiltInMethod::CopyBatches, encode(ask)).await {
            Err(CallError::Failed(failure)) if failure.code == CallFailure::UNKNOWN_METHOD => {}
            response => return parse_chunk(&response?).map_err(CallError::Failed),
        }
    }
    let batches = call(BuiltInMethod::ReadBatches, encode(ask)).await?;
    let cleaned = match is_compacted {
        true => match call(BuiltInMethod::CleanedOffset, encode(&id)).await {
            // Release 0.1 cannot tell.
            Err(CallError::Failed(failure)) if failure.code == CallFailure::UNKNOWN_METHOD => 0,
            response => decode_call(&response?).map_err(CallError::Failed)?,
        },
        false => 0,
    };
    let source = SourceOffsets { compacted: cleaned, purged: cleaned };
    Ok(Chunk { batches, source, is_estimate: true })
}

fn parse_chunk(response: &Bytes) -> Result<Chunk, CallFailure> {
    let (source, batches) = postcard::take_from_bytes(response)
        .map_err(|error| CallFailure::new(UNAVAILABLE, format!("invalid chunk: {error}")))?;
    Ok(Chunk { batches: response.slice_ref(batches), source, is_estimate: false })
}

/// The local log that a chunk is meant for.
pub(crate) struct Destination<'a> {
    partition: &'a Partition,
    /// `None` for a repair, which replaces all closed segments of a compacted log.
    preceding: Option<Preceding>,
}

impl<'a> Destination<'a> {
    /// A copy that continues the log at `offset`.
    pub fn extending(partition: &'a Partition, offset: i64) -> Self {
        let state = partition.state.borrow();
        let preceding = match offset {
            _ if partition.is_offline() && offset >= state.high_watermark() => {
                Preceding::Unknown(offset)
            }
            _ if offset <= state.log_start_offset() => Preceding::Nothing,
            _ => Preceding::Batches(offset),
        };
        Destination { partition, preceding: Some(preceding) }
    }

    pub fn repairing(partition: &'a Partition) -> Self {
        Destination { partition, preceding: None }
    }

    /// Fails with [`CopyError::Stale`] if `chunk` must not be added to the log.
    pub fn check(&self, chunk: &Chunk, from: NodeId) -> Result<(), CopyError> {
        let Some(preceding) = self.preceding else { return Ok(()) };
        let purge = self.partition.state.borrow().purge();
        // An older release does not wait for this copy, which might then restart for ever.
        let is_exempt = chunk.is_estimate && purge.is_copied(preceding);
        match purge.is_stale(preceding, chunk.source) && !is_exempt {
            true => Err(CopyError::Stale { node: from.0, purge_offset: chunk.source.purged }),
            false => Ok(()),
        }
    }

    /// Records that the log gets `chunk`, up to `end`. Called before the batches are written, so
    /// that no checkpoint has them without this.
    pub fn accept(&self, chunk: &Chunk, end: i64, format: FormatVersion) {
        self.update(format, |purge| match self.preceding {
            Some(preceding) => purge.extended(preceding, chunk.source, end),
            None => purge.inherit(chunk.source),
        });
    }

    /// Records that the copy may skip corrupt offsets up to `end`.
    pub fn skip(&self, end: i64, format: FormatVersion) {
        if let Some(preceding) = self.preceding.filter(|_| self.partition.log.config().compact) {
            self.update(format, |purge| purge.skipped(preceding, end));
        }
    }

    fn update(&self, format: FormatVersion, change: impl FnOnce(&mut Purge)) {
        let before = self.partition.state.borrow().purge();
        let mut purge = before;
        change(&mut purge);
        if purge != before {
            if format >= FormatVersion::V7 {
                purge.start_storing();
            }
            *self.partition.state.borrow_mut().purge_mut() = purge;
        }
    }
}

#[cfg(test)]
mod tests {
    use replica::fixture::{TOPIC, on_a_shard};

    use super::*;

    const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };

    #[test]
    fn the_bytes_of_the_responses_are_unchanged() {
        let source = SourceOffsets { compacted: 2, purged: 1 };
        let chunk = parse_chunk(&Bytes::from_static(&[4, 2, 9, 9])).unwrap();
        assert_eq!((chunk.source, &chunk.batches[..]), (source, &[9, 9][..]));
        assert!(parse_chunk(&encode(&source)).unwrap().batches.is_empty());
        assert!(parse_chunk(&Bytes::from_static(&[4])).is_err());
        on_a_shard(|bench| async move {
            let shard = ClusterShard::new(&bench.shard);
            let respond = |id| handle_cleaned_offset(&shard, &encode(&id)).unwrap().concat();
            assert_eq!([ID, PartitionId { index: 99, ..ID }].map(respond), [[0, 0], [0, 1]]);
        });
    }

    #[test]
    fn a_source_of_an_older_release_causes_one_rebuild_at_most() {
        on_a_shard(|bench| async move {
            let partition = bench.shard.partition(ID).unwrap();
            let to = |offset| Destination::extending(&partition, offset);
            let chunk = |cleaned, is_estimate| {
                let source = SourceOffsets { compacted: cleaned, purged: cleaned };
                Chunk { batches: Bytes::new(), source, is_estimate }
            };
            let is_stale = |chunk| to(10).check(&chunk, NodeId(2)).is_err();
            assert!(is_stale(chunk(50, true)));
            to(0).accept(&chunk(50, true), 10, FormatVersion::V6);
            assert!(!is_stale(chunk(90, true)));
            assert!(is_stale(chunk(90, false)));
        });
    }
}
