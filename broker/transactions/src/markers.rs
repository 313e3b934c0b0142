//! Writes a transaction's markers to the partitions that this shard leads.
//!
//! A call writes one entry per Raft group. Markers for `__consumer_offsets` pass through the group
//! coordinator, whose pending offsets they end.

use std::rc::Rc;
use std::time::Duration;

use cluster::{Method, PeerCall, Peers};
use context::{Images, Router, ShardContext, Sharded};
use coordinator_core::{Marker, Producer};
use coordinator_runtime::to_txn_marker;
use futures_util::future::{LocalBoxFuture, join, join_all};
use group_coordinator::{GroupError, Request, Response};
use groups::{GroupShard, OFFSETS_TOPIC};
use metadata::{Image, PartitionId, TopicId};
use replica::{AppendError, SequenceError, TransactionWriter};
use runtime::Mutant;
use runtime::time::wall_clock_ms;
use serde::{Deserialize, Serialize};

/// How long a leader waits for its markers to commit.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a partition did not get its marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum MarkerError {
    #[error("this node does not lead the partition")]
    NotLeader,
    /// The marker may still commit.
    #[error("the marker was not committed in time")]
    Unavailable,
    #[error("the partition knows a higher epoch of the producer")]
    ProducerFenced,
    #[error("the partition has a marker from a newer coordinator")]
    CoordinatorFenced,
}

/// Asks a shard to write one transaction's markers to partitions that it leads.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WriteMarkers {
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    pub(crate) is_commit: bool,
    pub(crate) coordinator_epoch: i32,
    pub(crate) bumps_epoch: bool,
    pub(crate) partitions: Vec<(TopicId, i32)>,
}

impl PeerCall for WriteMarkers {
    const METHOD: Method = Method::WriteMarkers;
    type Response = Vec<Result<(), MarkerError>>;
}

impl WriteMarkers {
    async fn serve(self, part: Rc<MarkerWriter>) -> Vec<Result<(), MarkerError>> {
        self.write_at(part, wall_clock_ms()).await
    }

    async fn write_at(self, part: Rc<MarkerWriter>, at_ms: i64) -> Vec<Result<(), MarkerError>> {
        let WriteMarkers { is_commit, coordinator_epoch, bumps_epoch, .. } = self;
        let producer = Producer { id: self.producer_id, epoch: self.producer_epoch };
        let marker = Marker { producer, is_commit, coordinator_epoch, bumps_epoch };
        let markers = self
            .partitions
            .into_iter()
            .map(|(topic, index)| (PartitionId { topic, index }, marker));
        part.write_at(markers.collect(), at_ms).await
    }
}

/// [`WriteMarkers`] with the partition of the sending coordinator, from format version 7 on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WriteMarkersFrom {
    pub(crate) coordinator: (TopicId, i32),
    pub(crate) markers: WriteMarkers,
}

impl WriteMarkersFrom {
    /// Whether a later leader of the sender's partition has been announced.
    fn is_from_replaced_coordinator(&self, image: &Image) -> bool {
        let (topic, index) = self.coordinator;
        let placement = image.placement_by_id(PartitionId { topic, index });
        placement.is_some_and(|it| it.leader_epoch > self.markers.coordinator_epoch)
    }
}

impl PeerCall for WriteMarkersFrom {
    const METHOD: Method = Method::WriteMarkersFrom;
    type Response = Vec<Result<(), MarkerError>>;
}

impl WriteMarkersFrom {
    async fn serve(self, part: Rc<MarkerWriter>) -> Vec<Result<(), MarkerError>> {
        self.write_at(part, wall_clock_ms()).await
    }

    async fn write_at(self, part: Rc<MarkerWriter>, at_ms: i64) -> Vec<Result<(), MarkerError>> {
        let (writer, partitions) = (&part.transactions, &self.markers.partitions);
        // The epoch of the next coordinator may have been dropped with a fence.
        if self.is_from_replaced_coordinator(&part.images.current())
            && partitions
                .iter()
                .any(|&(topic, index)| writer.lacks_fences(PartitionId { topic, index }))
        {
            return vec![Err(MarkerError::CoordinatorFenced); partitions.len()];
        }
        self.markers.write_at(part, at_ms).await
    }
}

/// [`WriteMarkersFrom`] with the markers' timestamp, from format version 9 on. Nothing else in a
/// partition tells which markers of other partitions end the same transaction, and a restore to a
/// point in time has to know that.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WriteMarkersAt {
    pub(crate) decided_ms: i64,
    pub(crate) call: WriteMarkersFrom,
}

impl PeerCall for WriteMarkersAt {
    const METHOD: Method = Method::WriteMarkersAt;
    type Response = Vec<Result<(), MarkerError>>;
}

impl WriteMarkersAt {
    async fn serve(self, part: Rc<MarkerWriter>) -> Vec<Result<(), MarkerError>> {
        self.call.write_at(part, self.decided_ms).await
    }
}

/// Writes the markers that coordinators and clients send to this shard.
pub struct MarkerWriter {
    shard: ShardContext,
    images: Images,
    transactions: Rc<TransactionWriter>,
    groups: Rc<GroupShard>,
}

impl MarkerWriter {
    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        transactions: &Rc<TransactionWriter>,
        peers: &Peers,
        groups: &Rc<GroupShard>,
    ) -> Rc<Self> {
        let writer = shard.router.register(MarkerWriter {
            shard: shard.clone(),
            images: images.clone(),
            transactions: transactions.clone(),
            groups: groups.clone(),
        });
        peers.register(&writer, WriteMarkers::serve);
        peers.register(&writer, WriteMarkersFrom::serve);
        peers.register(&writer, WriteMarkersAt::serve);
        writer
    }

    /// Writes markers to partitions of this shard. The results are in the order of the markers.
    pub fn write(
        self: Rc<Self>,
        markers: Vec<(PartitionId, Marker)>,
    ) -> LocalBoxFuture<'static, Vec<Result<(), MarkerError>>> {
        self.write_at(markers, wall_clock_ms())
    }

    fn write_at(
        self: Rc<Self>,
        markers: Vec<(PartitionId, Marker)>,
        at_ms: i64,
    ) -> LocalBoxFuture<'static, Vec<Result<(), MarkerError>>> {
        Box::pin(async move {
            let offsets_topic = self.images.current().topic(OFFSETS_TOPIC).map(|topic| topic.id);
            let is_offsets = |id: &PartitionId| Some(id.topic) == offsets_topic;
            let data = markers.iter().filter(|(id, _)| !is_offsets(id));
            let data = data.map(|(id, marker)| (*id, to_txn_marker(*marker))).collect();
            let offsets = markers.iter().filter(|(id, _)| is_offsets(id));
            let offsets = offsets.map(|(id, marker)| self.write_offsets_marker(id.index, *marker));
            let written = self.transactions.end_transactions(data, at_ms, WRITE_TIMEOUT);
            let (data, offsets) = join(written, join_all(offsets)).await;
            let mut data = data.into_iter().map(|it| match it {
                // The coordinator need not wait for the last uploads of a deleted topic.
                Ok(()) | Err(AppendError::Deleting) => Ok(()),
                Err(error) => Err(marker_error(&error)),
            });
            let mut offsets = offsets.into_iter();
            let results = markers.iter().map(|(id, _)| match is_offsets(id) {
                true => offsets.next(),
                false => data.next(),
            });
            results.map(|result| result.expect("every marker has a result")).collect()
        })
    }

    async fn write_offsets_marker(&self, index: i32, marker: Marker) -> Result<(), MarkerError> {
        let is_commit = marker.is_commit || Mutant::AbortedOffsetsCommitted.is_on();
        let marker = Marker { is_commit, ..marker };
        let error = match self
            .groups
            .call_partition(self.shard.id, index, Request::WriteMarker(marker))
            .await
        {
            Ok(Response::WriteMarker(None)) => return Ok(()),
            Ok(Response::WriteMarker(Some(error))) | Err(error) => error,
            Ok(other) => unreachable!("{other:?} is not the response to a marker"),
        };
        Err(match error {
            GroupError::NotCoordinator => MarkerError::NotLeader,
            GroupError::InvalidProducerEpoch => MarkerError::ProducerFenced,
            GroupError::TransactionCoordinatorFenced => MarkerError::CoordinatorFenced,
            _ => MarkerError::Unavailable,
        })
    }
}

impl Sharded for MarkerWriter {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

fn marker_error(error: &AppendError) -> MarkerError {
    match error {
        AppendError::Sequence(SequenceError::StaleEpoch { .. }) => MarkerError::ProducerFenced,
        AppendError::Sequence(SequenceError::StaleCoordinator { .. }) => {
            MarkerError::CoordinatorFenced
        }
        AppendError::UnknownPartition | AppendError::NotLeader | AppendError::Stopping => {
            MarkerError::NotLeader
        }
        _ => MarkerError::Unavailable,
    }
}

#[cfg(test)]
mod tests {
    use metadata::{Extensions, MetadataRecord, NodeId, PartitionRecord, RaftGroupId};
    use transaction_coordinator::Protocol;

    use super::*;

    #[test]
    fn a_coordinator_is_replaced_once_its_partition_has_a_higher_leader_epoch() {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/d").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, config.values.into());
        let (topic, group) = (TopicId([9; 16]), RaftGroupId(1));
        let partitions = vec![PartitionRecord { group, epoch_base: 5 }];
        let records = [
            MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(1)] },
            MetadataRecord::CreateTopic { topic, name: "t".into(), partitions, configs: vec![] },
        ];
        image.apply_all(&records).unwrap();
        let current = image.placement_by_id(PartitionId { topic, index: 0 }).unwrap().leader_epoch;
        let is_replaced = |coordinator_epoch| {
            let markers = WriteMarkers {
                producer_id: 1,
                producer_epoch: 0,
                is_commit: true,
                coordinator_epoch,
                bumps_epoch: false,
                partitions: Vec::new(),
            };
            WriteMarkersFrom { coordinator: (topic, 0), markers }
                .is_from_replaced_coordinator(&image)
        };
        assert_eq!([current - 1, current, current + 1].map(is_replaced), [true, false, false]);
    }

    #[test]
    fn a_marker_has_the_transaction_version_of_its_protocol() {
        let producer = Producer { id: 1, epoch: 0 };
        for (bumps_epoch, protocol) in [(false, Protocol::Classic), (true, Protocol::EpochBump)] {
            let marker = Marker { producer, is_commit: true, coordinator_epoch: 0, bumps_epoch };
            assert_eq!(to_txn_marker(marker).transaction_version, protocol as i8);
        }
    }

    #[test]
    fn the_call_and_its_response_keep_their_bytes() {
        let call = WriteMarkers {
            producer_id: 1,
            producer_epoch: 2,
            is_commit: true,
            coordinator_epoch: 3,
            bumps_epoch: false,
            partitions: vec![(TopicId([9; 16]), 4)],
        };
        let expected = [&[2, 4, 1, 6, 0, 1][..], &[9; 16], &[8]].concat();
        assert_eq!(Extensions::default().encode_after(&call), expected);
        let call = WriteMarkersFrom { coordinator: (TopicId([5; 16]), 6), markers: call };
        let expected = [&[5; 16][..], &[12], &expected[..]].concat();
        assert_eq!(Extensions::default().encode_after(&call), expected);
        let call = WriteMarkersAt { decided_ms: 7, call };
        assert_eq!(Extensions::default().encode_after(&call), [&[14][..], &expected].concat());
        use MarkerError::*;
        let response = vec![
            Ok(()),
            Err(NotLeader),
            Err(Unavailable),
            Err(ProducerFenced),
            Err(CoordinatorFenced),
        ];
        assert_eq!(Extensions::default().encode_after(&response), [5, 0, 1, 0, 1, 1, 1, 2, 1, 3]);
    }
}
