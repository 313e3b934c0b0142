//! Delivers a transaction's markers to the leaders of its partitions.
//!
//! One call goes to each leading shard, which writes one entry per Raft group. Markers for
//! `__consumer_offsets` pass through the group coordinator, whose pending offsets they end.
//! Source: Kafka's `TransactionMarkerChannelManager`.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::{Change, ClusterShard, Method, PeerCall};
use context::Sharded;
use coordinator_core::{Marker, Producer};
use futures_util::future::{join, join_all};
use group_coordinator::{GroupError, Request, Response};
use metadata::{FormatVersion, Image, PartitionId, PartitionPlacement, TopicId};
use replica::{AppendError, ReplicaShard, SequenceError, TxnMarker};
use rpc::PeerId;
use runtime::Mutant;
use runtime::time::{Instant, sleep};
use serde::{Deserialize, Serialize};
use transaction_coordinator::{Partitions, Protocol, TopicPartition};

use crate::{GroupShard, OFFSETS_TOPIC};

/// How long a leader waits for its markers to commit.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(6);
/// The delay between attempts doubles from the first to the second of these.
const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// A delivery that takes longer than this is logged, once.
const WARN_AFTER: Duration = Duration::from_secs(60);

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
pub(super) struct WriteMarkers {
    producer_id: i64,
    producer_epoch: i16,
    is_commit: bool,
    coordinator_epoch: i32,
    bumps_epoch: bool,
    partitions: Vec<(TopicId, i32)>,
}

impl PeerCall for WriteMarkers {
    const METHOD: Method = Method::WriteMarkers;
    type Response = Vec<Result<(), MarkerError>>;
}

impl WriteMarkers {
    pub(crate) async fn serve(self, shard: Rc<ClusterShard>) -> Vec<Result<(), MarkerError>> {
        let WriteMarkers { is_commit, coordinator_epoch, bumps_epoch, .. } = self;
        let producer = Producer { id: self.producer_id, epoch: self.producer_epoch };
        let marker = Marker { producer, is_commit, coordinator_epoch, bumps_epoch };
        let markers = self
            .partitions
            .into_iter()
            .map(|(topic, index)| (PartitionId { topic, index }, marker));
        write_local_markers(shard.replicas.clone(), markers.collect()).await
    }
}

/// [`WriteMarkers`] with the partition of the sending coordinator, from format version 7 on.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct WriteMarkersFrom {
    coordinator: (TopicId, i32),
    markers: WriteMarkers,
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
    pub(crate) async fn serve(self, shard: Rc<ClusterShard>) -> Vec<Result<(), MarkerError>> {
        let (writer, partitions) = (&shard.replicas.transactions, &self.markers.partitions);
        // The epoch of the next coordinator may have been dropped with a fence.
        if self.is_from_replaced_coordinator(&shard.image())
            && partitions
                .iter()
                .any(|&(topic, index)| writer.lacks_fences(PartitionId { topic, index }))
        {
            return vec![Err(MarkerError::CoordinatorFenced); partitions.len()];
        }
        self.markers.serve(shard).await
    }
}

/// Returns once every partition has the marker or no longer exists.
pub(super) async fn deliver_markers(
    shard: &Rc<ClusterShard>,
    coordinator: PartitionId,
    marker: Marker,
    partitions: &Partitions,
) {
    let mut pending: Vec<TopicPartition> = partitions
        .iter()
        .flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index)))
        .collect();
    let (mut backoff, mut warn_at) = (BACKOFF_MIN, Some(Instant::now() + WARN_AFTER));
    loop {
        pending = attempt_delivery(shard, coordinator, marker, pending).await;
        let Some((topic, partition)) = pending.first() else { return };
        if warn_at.take_if(|at| *at <= Instant::now()).is_some() {
            tracing::warn!(
                producer_id = marker.producer.id, %topic, partition, partitions = pending.len(),
                "failed to write transaction markers; will retry until the partitions are available"
            );
        }
        sleep(backoff).await;
        backoff = BACKOFF_MAX.min(2 * backoff);
    }
}

/// Sends the marker to each partition's leader, and returns the partitions that still need it.
async fn attempt_delivery(
    shard: &Rc<ClusterShard>,
    coordinator: PartitionId,
    marker: Marker,
    partitions: Vec<TopicPartition>,
) -> Vec<TopicPartition> {
    let (mut pending, mut unknown) = (Vec::new(), Vec::new());
    let mut by_leader: BTreeMap<PeerId, Vec<(TopicPartition, TopicId)>> = BTreeMap::new();
    for partition in partitions {
        let placement = placement_of(&shard.image(), &partition);
        match placement.map(|it| (shard.peers.leader_of(&it), it.id.topic)) {
            Some((Some(to), topic)) => by_leader.entry(to).or_default().push((partition, topic)),
            Some((None, _)) => pending.push(partition),
            None => unknown.push(partition),
        }
    }
    let calls = by_leader.into_iter().map(|(to, partitions)| async move {
        let call = WriteMarkers {
            producer_id: marker.producer.id,
            producer_epoch: marker.producer.epoch,
            is_commit: marker.is_commit,
            coordinator_epoch: marker.coordinator_epoch,
            bumps_epoch: marker.bumps_epoch,
            partitions: partitions.iter().map(|((_, index), topic)| (*topic, *index)).collect(),
        };
        let results = if shard.image().format_version() >= FormatVersion::V7 {
            let coordinator = (coordinator.topic, coordinator.index);
            let call = WriteMarkersFrom { coordinator, markers: call };
            shard.peers.call(to, call, CALL_TIMEOUT).await
        } else {
            shard.peers.call(to, call, CALL_TIMEOUT).await
        };
        let mut results = results.into_iter().flatten();
        // With a higher epoch on the partition, an earlier marker has ended the transaction. A
        // fenced coordinator retries until it is unloaded.
        partitions.into_iter().map(|(partition, _)| partition).filter(move |_| {
            !matches!(results.next(), Some(Ok(()) | Err(MarkerError::ProducerFenced)))
        })
    });
    pending.extend(join_all(calls).await.into_iter().flatten());
    if !unknown.is_empty() {
        pending.extend(without_deleted(shard, unknown).await);
    }
    pending
}

/// Checks against the controller's metadata, since this node may not know a new partition yet.
async fn without_deleted(
    shard: &Rc<ClusterShard>,
    partitions: Vec<TopicPartition>,
) -> Vec<TopicPartition> {
    let mut existing = partitions.clone();
    let check = move |image: &Image| {
        existing.retain(|partition| placement_of(image, partition).is_some());
        Change { records: Vec::new(), response: existing }
    };
    shard.metadata_writer.change_metadata(check).await.unwrap_or(partitions)
}

/// A read-only topic joins no transaction, so it has taken the name of a deleted one.
fn placement_of(image: &Image, (topic, index): &TopicPartition) -> Option<PartitionPlacement> {
    image.placement(image.topic(topic).filter(|topic| !topic.is_read_only())?, *index)
}

/// Writes markers to partitions of this shard. The results are in the order of the markers.
pub async fn write_local_markers(
    replicas: Rc<ReplicaShard>,
    markers: Vec<(PartitionId, Marker)>,
) -> Vec<Result<(), MarkerError>> {
    let offsets_topic = replicas.image().topic(OFFSETS_TOPIC).map(|topic| topic.id);
    let is_offsets = |id: &PartitionId| Some(id.topic) == offsets_topic;
    let data = markers.iter().filter(|(id, _)| !is_offsets(id));
    let data = data.map(|(id, marker)| (*id, to_txn_marker(*marker))).collect();
    let offsets = markers.iter().filter(|(id, _)| is_offsets(id));
    let offsets = offsets.map(|(id, marker)| write_offsets_marker(&replicas, id.index, *marker));
    let written = replicas.transactions.write_markers(data, WRITE_TIMEOUT);
    let (data, offsets) = join(written, join_all(offsets)).await;
    let mut data = data.into_iter().map(|it| it.map(drop).map_err(|it| marker_error(&it.error)));
    let mut offsets = offsets.into_iter();
    let results = markers.iter().map(|(id, _)| match is_offsets(id) {
        true => offsets.next(),
        false => data.next(),
    });
    results.map(|result| result.expect("every marker has a result")).collect()
}

async fn write_offsets_marker(
    replicas: &ReplicaShard,
    index: i32,
    marker: Marker,
) -> Result<(), MarkerError> {
    let groups: Rc<GroupShard> = replicas.router().service();
    let is_commit = marker.is_commit || Mutant::AbortedOffsetsCommitted.is_on();
    let marker = Marker { is_commit, ..marker };
    let error = match groups.call_partition(replicas.id, index, Request::WriteMarker(marker)).await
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

/// The marker as the replica layer takes it.
pub(crate) fn to_txn_marker(marker: Marker) -> TxnMarker {
    let protocol = if marker.bumps_epoch { Protocol::EpochBump } else { Protocol::Classic };
    TxnMarker {
        producer_id: marker.producer.id,
        producer_epoch: marker.producer.epoch,
        commit: marker.is_commit,
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: protocol as i8,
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
    use metadata::{
        Extensions, MetadataRecord, MirrorWriter, NodeId, OriginRecord, PartitionRecord,
        RaftGroupId,
    };

    use super::*;

    #[test]
    fn a_read_only_topic_awaits_no_marker() {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/d").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, config.values.into());
        let (topic, group) = (TopicId([9; 16]), RaftGroupId(1));
        let partitions = vec![PartitionRecord { group, epoch_base: 0 }];
        let (writer, source) = (MirrorWriter::Link, "s".to_owned());
        let records = [
            MetadataRecord::FinalizeFormat { version: FormatVersion::V5 },
            MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(1)] },
            MetadataRecord::CreateTopic { topic, name: "t".into(), partitions, configs: vec![] },
            MetadataRecord::Origin(OriginRecord::Begin { topic, writer, source }),
        ];
        image.apply_all(&records).unwrap();
        assert!(placement_of(&image, &("t".into(), 0)).is_none());
        image.apply(&MetadataRecord::Origin(OriginRecord::Promote { topic })).unwrap();
        assert!(placement_of(&image, &("t".into(), 0)).is_some());
    }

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
