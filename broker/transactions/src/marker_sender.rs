//! Delivers a transaction's markers to the leaders of its partitions, with one call to each leading
//! shard.
//!
//! Source: Kafka's `TransactionMarkerChannelManager`.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::{Change, MetadataWriter, Peers};
use context::Images;
use coordinator_core::Marker;
use futures_util::future::join_all;
use metadata::{FormatVersion, Image, PartitionId, PartitionPlacement, TopicId};
use rpc::PeerId;
use runtime::time::{Instant, sleep};
use transaction_coordinator::{Partitions, TopicPartition};

use crate::markers::{MarkerError, WriteMarkers, WriteMarkersAt, WriteMarkersFrom};

/// Longer than a leader waits for its markers to commit.
const CALL_TIMEOUT: Duration = Duration::from_secs(6);
/// The delay between attempts doubles from the first to the second of these.
const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// A delivery that takes longer than this is logged, once.
const WARN_AFTER: Duration = Duration::from_secs(60);

/// Sends the markers of this shard's coordinators.
pub(crate) struct MarkerSender {
    pub(crate) images: Images,
    pub(crate) peers: Rc<Peers>,
    pub(crate) metadata_writer: Rc<MetadataWriter>,
}

impl MarkerSender {
    /// Returns once every partition has the marker or no longer exists.
    pub(crate) async fn deliver(
        &self,
        coordinator: PartitionId,
        marker: Marker,
        decided_ms: i64,
        partitions: &Partitions,
    ) {
        let mut pending: Vec<TopicPartition> = partitions
            .iter()
            .flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index)))
            .collect();
        let (mut backoff, mut warn_at) = (BACKOFF_MIN, Some(Instant::now() + WARN_AFTER));
        loop {
            pending = self.attempt_delivery(coordinator, marker, decided_ms, pending).await;
            let Some((topic, partition)) = pending.first() else { return };
            if warn_at.take_if(|at| *at <= Instant::now()).is_some() {
                tracing::warn!(
                    producer_id = marker.producer.id, %topic, partition, partitions = pending.len(),
                    "failed to write transaction markers; will retry until the partitions are \
                     available"
                );
            }
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }

    /// Sends the marker to each partition's leader, and returns the partitions that still need it.
    async fn attempt_delivery(
        &self,
        coordinator: PartitionId,
        marker: Marker,
        decided_ms: i64,
        partitions: Vec<TopicPartition>,
    ) -> Vec<TopicPartition> {
        let (mut pending, mut unknown) = (Vec::new(), Vec::new());
        let mut by_leader: BTreeMap<PeerId, Vec<(TopicPartition, TopicId)>> = BTreeMap::new();
        for partition in partitions {
            let placement = placement_of(&self.images.current(), &partition);
            match placement.map(|it| (self.peers.leader_of(&it), it.id.topic)) {
                Some((Some(to), topic)) => {
                    by_leader.entry(to).or_default().push((partition, topic))
                }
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
            let format = self.images.current().format_version();
            let results = if format >= FormatVersion::V7 {
                let coordinator = (coordinator.topic, coordinator.index);
                let call = WriteMarkersFrom { coordinator, markers: call };
                if format >= FormatVersion::V9 {
                    self.peers.call(to, WriteMarkersAt { decided_ms, call }, CALL_TIMEOUT).await
                } else {
                    self.peers.call(to, call, CALL_TIMEOUT).await
                }
            } else {
                self.peers.call(to, call, CALL_TIMEOUT).await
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
            pending.extend(self.without_deleted(unknown).await);
        }
        pending
    }

    /// Checks against the controller's metadata, since this node may not know a new partition yet.
    async fn without_deleted(&self, partitions: Vec<TopicPartition>) -> Vec<TopicPartition> {
        let mut existing = partitions.clone();
        let check = move |image: &Image| {
            existing.retain(|partition| placement_of(image, partition).is_some());
            Change { records: Vec::new(), response: existing }
        };
        self.metadata_writer.change_metadata(check).await.unwrap_or(partitions)
    }
}

/// A read-only topic joins no transaction, so it has taken the name of a deleted one, or a
/// reversal has found none open in it. An unfinished reversal may be cancelled, so its markers wait.
fn placement_of(image: &Image, (topic, index): &TopicPartition) -> Option<PartitionPlacement> {
    let topic = image.topic(topic)?;
    let awaits_markers = !topic.is_read_only() || image.links.reversal_of(topic.id).is_some();
    image.placement(topic, *index).filter(|_| awaits_markers)
}

#[cfg(test)]
mod tests {
    use metadata::{
        LinkRecord, MetadataRecord, Mirror, MirrorState, MirrorWriter, NodeId, OriginRecord,
        PartitionRecord, RaftGroupId,
    };

    use super::*;

    #[test]
    fn a_read_only_topic_awaits_no_marker_unless_its_reversal_is_unfinished() {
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

        // A reversal that is cancelled must not leave a transaction open for good.
        let link = metadata::Link {
            name: "l".into(),
            source_cluster_id: "s".into(),
            settings: Default::default(),
            is_promoted: false,
            promoted_topics: Default::default(),
        };
        let records = [
            MetadataRecord::FinalizeFormat { version: FormatVersion::V9 },
            MetadataRecord::Link(LinkRecord::SetLink(link)),
            MetadataRecord::Origin(OriginRecord::Demote { topic, source: "s".into() }),
        ];
        image.apply_all(&records).unwrap();
        for (state, awaits) in
            [(MirrorState::Reversing { id: 1 }, true), (MirrorState::Mirroring, false)]
        {
            let mirror =
                Mirror { link: "l".into(), source_name: "t".into(), source_id: topic, state };
            image.apply(&MetadataRecord::Link(LinkRecord::SetMirror { topic, mirror })).unwrap();
            assert_eq!(placement_of(&image, &("t".into(), 0)).is_some(), awaits);
        }
    }
}
