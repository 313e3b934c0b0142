//! Keeps independently compacted replicas consistent: a chunk says what its source has purged, and
//! the log that receives it checks and records that. [`Purge`] has the rules.

use bytes::Bytes;
use cluster::messages::UNAVAILABLE;
use metadata::{FormatVersion, NodeId};
use partition::{Preceding, Purge, SourceOffsets};
use replica::Partition;
use rpc::CallFailure;

use super::error::CopyError;

/// Batches from another replica.
pub(crate) struct Chunk {
    pub batches: Bytes,
    pub source: SourceOffsets,
    /// The source runs a release without a purge offset, and its cleaned offset stands in.
    pub is_estimate: bool,
}

impl Chunk {
    /// Parses the response to `CopyBatches`.
    pub fn parse(response: &Bytes) -> Result<Chunk, CallFailure> {
        let (source, batches) = postcard::take_from_bytes(response)
            .map_err(|error| CallFailure::new(UNAVAILABLE, format!("invalid chunk: {error}")))?;
        Ok(Chunk { batches: response.slice_ref(batches), source, is_estimate: false })
    }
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
        let state = partition.state();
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
        let purge = self.partition.state().purge();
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
        if let Some(preceding) =
            self.preceding.filter(|_| self.partition.log_summary().is_compacted)
        {
            self.update(format, |purge| purge.skipped(preceding, end));
        }
    }

    fn update(&self, format: FormatVersion, change: impl FnOnce(&mut Purge)) {
        self.partition.advance_purge(|purge| {
            let before = *purge;
            change(purge);
            if *purge != before && format >= FormatVersion::V7 {
                purge.start_storing();
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::messages::encode;
    use metadata::PartitionId;
    use replica::fixture::{TOPIC, on_a_shard};

    const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };

    #[test]
    fn the_bytes_of_the_responses_are_unchanged() {
        let source = SourceOffsets { compacted: 2, purged: 1 };
        let chunk = Chunk::parse(&Bytes::from_static(&[4, 2, 9, 9])).unwrap();
        assert_eq!((chunk.source, &chunk.batches[..]), (source, &[9, 9][..]));
        assert!(Chunk::parse(&encode(&source)).unwrap().batches.is_empty());
        assert!(Chunk::parse(&Bytes::from_static(&[4])).is_err());
    }

    #[test]
    fn a_source_of_an_older_release_causes_one_rebuild_at_most() {
        on_a_shard(|bench| async move {
            let partition = bench.shard.partitions.get(ID).unwrap();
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
