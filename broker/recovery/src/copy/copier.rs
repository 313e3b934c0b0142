//! Fetches committed batches from the other replicas, one validated chunk at a time.
//!
//! Lives on: the shard that receives the copy. Every copy fetches through this part, and differs
//! only in where it writes.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use cluster::messages::{CORRUPT, UNAVAILABLE};
use cluster::{ClusterShard, PeerCall, Peers, ReadBatches};
use context::Images;
use local_store::log::{AbortedTransaction, BATCH_OFFSETS_MAX, LostRange};
use metadata::{FormatVersion, NodeId, PartitionId};
use partition::SourceOffsets;
use record::BatchHeader;
use replica::{
    AbortLookup, AbortQuery, GAP_MAX, Observers, Partition, Partitions, ReadError, ReadFallback,
};
use rpc::{CallError, CallFailure, PeerId};
use runtime::Mutant;
use upkeep::CleanedOffset;

use super::buffer::CopyBuffer;
use super::destination::{Chunk, Destination};
use super::error::CopyError;
use super::pipeline::Pipeline;
use super::source::{CopyBatches, FindResumePoint, ListLostRanges};
use super::window::Window;
use crate::peer_reads::PeerReads;

/// Timeout of one call to a peer.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The outcome of a fetch that may pass corruption.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fetched {
    /// This many bytes were received, and the buffer has advanced.
    Bytes(usize),
    /// No available replica has valid batches below this offset. The buffer is unchanged.
    CorruptUntil(i64),
}

/// Fetches batches from other replicas.
pub(crate) struct Copier {
    reads: Rc<PeerReads>,
    images: Images,
    partitions: Partitions,
    aborts: Rc<AbortLookup>,
    observers: Observers,
    peers: Rc<Peers>,
    window: Rc<Window>,
}

impl Copier {
    pub(crate) fn new(cluster: &ClusterShard, reads: &Rc<PeerReads>) -> Rc<Copier> {
        let replicas = &cluster.replicas;
        Rc::new(Copier {
            reads: reads.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            aborts: replicas.aborts.clone(),
            observers: replicas.observers.clone(),
            peers: cluster.peers.clone(),
            window: Window::new(&replicas.shard),
        })
    }

    /// A pipeline for a copy of consecutive chunks from `peer`.
    pub(crate) fn pipeline(&self, peer: PeerId) -> Pipeline {
        Pipeline::new(peer, &self.peers, &self.window)
    }

    /// The most bytes that the shard's pipelines request ahead.
    pub(super) fn window_bytes_max(&self) -> usize {
        self.window.bytes_max()
    }

    /// Appends one chunk from `peer` to `copied`, or from another replica if `peer` cannot read it,
    /// for example because its segment is corrupt. Returns the bytes received; on success `copied`
    /// has advanced.
    ///
    /// # Errors
    /// [`CopyError::Corrupt`] if `peer` reports corruption and no other replica supplies the
    /// batches. [`CopyError::Stale`] if the local log must be rebuilt instead of continued.
    pub(crate) async fn fetch_chunk(
        &self,
        peer: PeerId,
        ask: ReadBatches,
        copied: &mut CopyBuffer,
    ) -> Result<usize, CopyError> {
        let id = ask.partition();
        let partition = self.partitions.get(id).ok_or(CopyError::NotNeeded)?;
        let mut single = self.pipeline(peer);
        single.bytes_max = 0;
        let destination = Destination::extending(&partition, copied.end);
        self.fetch_chunk_for(&destination, &mut single, ask, copied).await
    }

    /// Like [`Copier::fetch_chunk`], for any destination, and from the peer of a pipeline.
    pub(crate) async fn fetch_chunk_for(
        &self,
        destination: &Destination<'_>,
        pipeline: &mut Pipeline,
        ask: ReadBatches,
        copied: &mut CopyBuffer,
    ) -> Result<usize, CopyError> {
        let (before, format) = (copied.end, self.images.current().format_version());
        let mut failed: Option<CopyError> = None;
        let (id, peer) = (ask.partition(), pipeline.peer);
        let is_tiered = self.partitions.get(id).is_some_and(|it| it.state().may_have_cold_log());
        let mut others = self.peers.other_replicas(id);
        others.retain(|other| *other != peer);
        let (mut is_confirmed, mut ahead) = (true, pipeline.take(ask.offset).await);
        for source in std::iter::once(peer).chain(others) {
            let read = match ahead.take() {
                Some(chunk) => Ok(chunk),
                None => self.read_chunk(source, ask).await,
            };
            let error = match read {
                Ok(chunk) => {
                    destination.check(&chunk, NodeId(source.node))?;
                    let error = match copied.take(&chunk.batches, ask.end) {
                        _ if copied.end > before => None,
                        // The records may be in the object store, and a gap would hide them for
                        // good.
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
                        if source == peer {
                            pipeline.request_after(ask, chunk.batches.len(), copied.end);
                        }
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
            is_confirmed &= !self.images.current().is_live(NodeId(source.node));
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

    async fn read_chunk(&self, peer: PeerId, ask: ReadBatches) -> Result<Chunk, CallError> {
        let id = ask.partition();
        let is_compacted = self.partitions.get(id).is_some_and(|it| it.log_summary().is_compacted);
        // Before version 7, an attempt that an older node rejects is worth it only for compacted
        // logs.
        if is_compacted || self.images.current().format_version() >= FormatVersion::V7 {
            match self.call(peer, CopyBatches(ask)).await {
                Err(CallError::Failed(failure)) if failure.code == CallFailure::UNKNOWN_METHOD => {}
                response => {
                    return Chunk::parse(&response?.into_bytes()).map_err(CallError::Failed);
                }
            }
        }
        let batches = self.call(peer, ask).await?.into_bytes();
        let cleaned = match is_compacted {
            true => match self.call(peer, CleanedOffset(id)).await {
                // Release 0.1 cannot tell.
                Err(CallError::Failed(failure)) if failure.code == CallFailure::UNKNOWN_METHOD => 0,
                response => response?.0,
            },
            false => 0,
        };
        let source = SourceOffsets { compacted: cleaned, purged: cleaned };
        Ok(Chunk { batches, source, is_estimate: true })
    }

    /// Continues after `ask` has failed with [`CopyError::Corrupt`] on `peer`.
    pub(crate) async fn fetch_after_corruption(
        &self,
        peer: PeerId,
        ask: ReadBatches,
        copied: &mut CopyBuffer,
    ) -> Result<Fetched, CopyError> {
        let (resume, read_offset) =
            self.call(peer, FindResumePoint(ask.partition(), ask.offset)).await?;
        if resume > ask.offset {
            let until = resume.min(ask.end).min(copied.end + GAP_MAX);
            self.adopt_lost_ranges(peer, ask.partition(), copied.end..until).await?;
            return Ok(Fetched::CorruptUntil(until));
        }
        // Nothing is lost here: the batch is valid, and the index leads to it by `read_offset`.
        let ask = ReadBatches { offset: read_offset, ..ask };
        self.fetch_chunk(peer, ask, copied).await.map(Fetched::Bytes)
    }

    /// Takes the lost ranges that `peer` has within offsets which a copy is about to skip.
    /// Otherwise this replica would acknowledge retries of their batches.
    pub(crate) async fn adopt_lost_ranges(
        &self,
        peer: PeerId,
        id: PartitionId,
        skipped: Range<i64>,
    ) -> Result<(), CopyError> {
        let ranges = match self.call(peer, ListLostRanges(id)).await {
            Err(CallError::Failed(failure)) if failure.code == CallFailure::UNKNOWN_METHOD => {
                Vec::new()
            }
            _ if Mutant::CopyForgetsLostRanges.is_on() => Vec::new(),
            response => response?,
        };
        let partition = self.partitions.get(id).ok_or(CopyError::NotNeeded)?;
        for range in ranges.into_iter().filter_map(|it| LostRange::from(it).within(&skipped)) {
            self.observers.add_lost_range(&partition, range);
        }
        Ok(())
    }

    /// Adds the next batches below `limit` to `copied`, from any replica that can read them. Passes
    /// corruption only if every live replica reports it. `ahead` keeps the requests for the next
    /// call, which tries their source first.
    pub(crate) async fn fetch_from_any(
        &self,
        id: PartitionId,
        copied: &mut CopyBuffer,
        limit: i64,
        ahead: &mut Option<Pipeline>,
    ) -> Result<Fetched, CopyError> {
        let partition = self.partitions.get(id).ok_or(CopyError::NotNeeded)?;
        // The first batch may begin below the log start offset, where nothing can be requested.
        let log_start = partition.state().log_start_offset();
        let ask = ReadBatches::at_once(id, copied.end.max(log_start), limit);
        let mut failure = CopyError::UnknownNode;
        let mut peers = self.peers.other_replicas(id);
        peers.sort_by_key(|peer| ahead.as_ref().is_none_or(|it| it.peer != *peer));
        for peer in peers {
            let kept = ahead.take().filter(|it| it.peer == peer);
            let mut pipeline = kept.unwrap_or_else(|| self.pipeline(peer));
            let destination = Destination::extending(&partition, copied.end);
            match self.fetch_chunk_for(&destination, &mut pipeline, ask, copied).await {
                Ok(bytes) => {
                    *ahead = Some(pipeline);
                    return Ok(Fetched::Bytes(bytes));
                }
                Err(CopyError::Corrupt { is_confirmed: true, .. }) => {
                    return self.fetch_after_corruption(peer, ask, copied).await;
                }
                Err(stale @ CopyError::Stale { .. }) => return Err(stale),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// The base offset of the batch that contains `ask.offset` on `peer`, since only whole batches
    /// are copied; `None` if it has no batch from there on.
    pub(crate) async fn batch_start(
        &self,
        peer: PeerId,
        ask: ReadBatches,
    ) -> Result<Option<i64>, CopyError> {
        let bytes = match self.call(peer, ask).await {
            Err(CallError::Failed(failure)) if failure.code == CORRUPT => {
                // Another replica may supply that batch, now or later, and it must fit then.
                return Ok(Some((ask.offset - BATCH_OFFSETS_MAX).max(0)));
            }
            bytes => bytes?.into_bytes(),
        };
        match BatchHeader::parse(&bytes) {
            Ok(first) => Ok(Some(first.base_offset.min(ask.offset))),
            Err(_) if bytes.is_empty() => Ok(None),
            Err(error) => Err(CopyError::Invalid(format!("invalid copied batch: {error}"))),
        }
    }

    /// Like [`Copier::batch_start`], according to any replica that has the batch.
    pub(crate) async fn batch_start_on_any(
        &self,
        id: PartitionId,
        offset: i64,
    ) -> Result<i64, CopyError> {
        let mut failure = CopyError::UnknownNode;
        for peer in self.peers.other_replicas(id) {
            failure = match self.batch_start(peer, ReadBatches::at_once(id, offset, 0)).await {
                Ok(Some(start)) => return Ok(start),
                Ok(None) => CopyError::Invalid(format!("received no batch at offset {offset}")),
                Err(error) => error,
            };
        }
        Err(failure)
    }

    /// Takes the batches to write out of `copied`, with the index entries for their abort markers.
    pub(crate) async fn drain(
        &self,
        partition: &Partition,
        copied: &mut CopyBuffer,
    ) -> (Vec<Bytes>, Vec<AbortedTransaction>) {
        let aborted = self.index_entries(partition, copied).await;
        (copied.drain().into_iter().map(|(_, batch)| batch).collect(), aborted)
    }

    /// The index entries for the abort markers that `copied` holds. They may lack a transaction
    /// that began before the copy, which the log makes up for (`local_store::log::append_copied`).
    pub(crate) async fn index_entries(
        &self,
        partition: &Partition,
        copied: &CopyBuffer,
    ) -> Vec<AbortedTransaction> {
        let Some(offsets) = copied.abort_markers().filter(|_| !Mutant::CopyForgetsAborts.is_on())
        else {
            return Vec::new();
        };
        let query = AbortQuery { offsets, must_be_stable: false };
        // An offline replica copies from its own spill log. Any other local index is being
        // replaced.
        let spilled = match partition.is_offline() {
            true => self.aborts.in_replica(partition, &query).await,
            false => Err(ReadError::Storage),
        };
        let listed = match spilled {
            Err(failed) => self.reads.aborted(partition.id, query, failed).await,
            listed => listed,
        };
        copied.index_entries(&listed.unwrap_or_default())
    }

    async fn call<C: PeerCall>(&self, peer: PeerId, call: C) -> Result<C::Response, CallError> {
        self.peers.call_remote(peer, call, CALL_TIMEOUT).await
    }
}
