//! A valid sequence of all metadata records, each with the bytes of an entry that holds only it.
//! The first byte is its format version. These bytes never change.

use super::security_history::{security_history, token_roles};
use crate::MetadataRecord::*;
use crate::*;

const TOPIC: TopicId = TopicId([b'T'; 16]);
const NODE: NodeId = NodeId(3);
const GROUP: RaftGroupId = RaftGroupId(7);

type Golden = (MetadataRecord, &'static [u8]);

pub(super) fn history() -> Vec<(MetadataRecord, Vec<u8>)> {
    let owned = |(record, bytes): Golden| (record, bytes.to_vec());
    let mut history: Vec<_> = versions_1_and_2().into_iter().map(owned).collect();
    history.extend(security_history());
    history.extend(version_5().into_iter().map(owned));
    history.extend(redundancy().into_iter().map(owned));
    history.extend(deleted_topics().into_iter().map(owned));
    history.extend(token_roles());
    history.extend(maintenance().into_iter().map(owned));
    history.extend(super::link_history::link_history());
    history.extend(unclean_elections().into_iter().map(owned));
    history.extend(deletion_after_uploads().into_iter().map(owned));
    history.extend(lost_nodes().into_iter().map(owned));
    history.extend(absent_replicas().into_iter().map(owned));
    history
}

fn broker() -> BrokerRecord {
    BrokerRecord {
        node: NODE,
        rack: Some("r".into()),
        endpoints: vec![("L".into(), "P".into(), "h".into(), 300)],
        directory: TOPIC,
        peer: ("p".into(), 9),
        shards: 4,
        epoch: 5,
        fenced: true,
    }
}

fn alter(resource: ConfigResource, value: Option<&str>) -> MetadataRecord {
    let change = ConfigChange { key: "k".into(), value: value.map(str::to_owned) };
    AlterConfig { resource, changes: vec![change] }
}

fn partition() -> PartitionRecord {
    PartitionRecord { group: GROUP, epoch_base: -3 }
}

fn create_topic() -> Golden {
    let (partitions, configs) = (vec![partition()], vec![("k".into(), "v".into())]);
    let record = CreateTopic { topic: TOPIC, name: "n".into(), partitions, configs };
    (record, b"\x01\x01\x02TTTTTTTTTTTTTTTT\x01n\x01\x07\x05\x01\x01k\x01v")
}

fn delete_topic() -> Golden {
    (DeleteTopic { topic: TOPIC }, b"\x01\x01\x04TTTTTTTTTTTTTTTT")
}

#[rustfmt::skip]
fn versions_1_and_2() -> Vec<Golden> {
    let (node, topic, index, group, partition) = (NODE, TOPIC, 1, GROUP, partition());
    let begin: Golden = (BeginReassignment { topic, index, to: group, id: 9 }, b"\x01\x01\x0cTTTTTTTTTTTTTTTT\x02\x07\x09");
    vec![
        (RegisterNode { node, rack: None, endpoints: broker().endpoints }, b"\x01\x01\x00\x06\x00\x01\x01L\x01P\x01h\xac\x02"),
        (CreateRaftGroup { group, voters: vec![node] }, b"\x01\x01\x01\x07\x01\x06"),
        create_topic(),
        (AddPartitions { topic, partitions: vec![partition] }, b"\x01\x01\x03TTTTTTTTTTTTTTTT\x01\x07\x05"),
        (alter(ConfigResource::Topic(topic), Some("v")), b"\x01\x01\x05\x00TTTTTTTTTTTTTTTT\x01\x01k\x01\x01v"),
        (alter(ConfigResource::Broker(Some(node)), Some("v")), b"\x01\x01\x05\x01\x01\x06\x01\x01k\x01\x01v"),
        (alter(ConfigResource::Broker(Some(node)), None), b"\x01\x01\x05\x01\x01\x06\x01\x01k\x00"),
        (alter(ConfigResource::Group("g".into()), Some("v")), b"\x01\x01\x05\x02\x01g\x01\x01k\x01\x01v"),
        (alter(ConfigResource::Group("g".into()), None), b"\x01\x01\x05\x02\x01g\x01\x01k\x00"),
        (alter(ConfigResource::ClientMetrics("m".into()), Some("v")), b"\x01\x01\x05\x03\x01m\x01\x01k\x01\x01v"),
        (alter(ConfigResource::ClientMetrics("m".into()), None), b"\x01\x01\x05\x03\x01m\x01\x01k\x00"),
        (ProducerIds { next: 1000 }, b"\x01\x01\x06\xd0\x0f"),
        (ClusterId { id: "c".into() }, b"\x01\x01\x07\x01c"),
        (RegisterBroker(broker()), b"\x01\x01\x08\x06\x01\x01r\x01\x01L\x01P\x01h\xac\x02TTTTTTTTTTTTTTTT\x01p\x09\x04\x05\x01"),
        (Unfence { node }, b"\x01\x01\x0a\x06"),
        (Fence { node }, b"\x01\x01\x09\x06"),
        (RemoveNode { node }, b"\x01\x01\x0b\x06"),
        begin.clone(),
        (SealReassignment { topic, index, at: 9 }, b"\x01\x01\x0dTTTTTTTTTTTTTTTT\x02\x09"),
        (UnsealReassignment { topic, index }, b"\x01\x01\x0eTTTTTTTTTTTTTTTT\x02"),
        (FinishReassignment { topic, index, partition }, b"\x01\x01\x0fTTTTTTTTTTTTTTTT\x02\x07\x05"),
        begin,
        (CancelReassignment { topic, index }, b"\x01\x01\x10TTTTTTTTTTTTTTTT\x02"),
        delete_topic(),
        (ChangeRaftGroup { group, voters: vec![] }, b"\x01\x01\x12\x07\x00"),
        (FinalizeFormat { version: FormatVersion::V2 }, b"\x02\x01\x13\x02"),
        (RegisterController(broker()), b"\x02\x01\x14\x06\x01\x01r\x01\x01L\x01P\x01h\xac\x02TTTTTTTTTTTTTTTT\x01p\x09\x04\x05\x01"),
        (ExpelNode { node }, b"\x01\x01\x11\x06"),
        (FinalizeFormat { version: FormatVersion::V3 }, b"\x03\x01\x13\x03"),
    ]
}

#[rustfmt::skip]
fn redundancy() -> Vec<Golden> {
    let replicas = |factor| MetadataRecord::Redundancy(RedundancyRecord::Replicas { topic: TOPIC, factor });
    vec![
        (FinalizeFormat { version: FormatVersion::V7 }, b"\x07\x01\x13\x07"),
        (MetadataRecord::Redundancy(RedundancyRecord::Voters { count: 3 }), b"\x07\x01\x1c\x00\x03"),
        (replicas(3), b"\x07\x01\x1c\x01TTTTTTTTTTTTTTTT\x03"),
        (replicas(1), b"\x07\x01\x1c\x01TTTTTTTTTTTTTTTT\x01"),
    ]
}

#[rustfmt::skip]
fn maintenance() -> Vec<Golden> {
    let set = |is_enabled| Balancer(BalancerRecord::Maintenance { node: NODE, is_enabled });
    vec![
        (FinalizeFormat { version: FormatVersion::V9 }, b"\x09\x01\x13\x09"),
        (set(true), b"\x09\x01\x18\x03\x06\x01"),
        (set(false), b"\x09\x01\x18\x03\x06\x00"),
    ]
}

fn set_link() -> MetadataRecord {
    Link(LinkRecord::SetLink(crate::Link {
        name: "l".into(),
        source_cluster_id: "c".into(),
        settings: LinkSettings([("k".into(), "v".into())].into()),
        is_promoted: false,
        promoted_topics: ["t".into()].into(),
    }))
}

fn set_mirror(state: MirrorState) -> MetadataRecord {
    let source_id = TopicId([b'S'; 16]);
    let mirror = Mirror { link: "l".into(), source_name: "t".into(), source_id, state };
    Link(LinkRecord::SetMirror { topic: TOPIC, mirror })
}

#[rustfmt::skip]
fn version_5() -> Vec<Golden> {
    let (node, topic) = (NODE, TOPIC);
    let begin_copy = |writer| Origin(OriginRecord::Begin { topic, writer, source: "s".into() });
    let partitions = vec![PartitionId { topic, index: 0 }];
    vec![
        (FinalizeFormat { version: FormatVersion::V5 }, b"\x05\x01\x13\x05"),
        create_topic(),
        (begin_copy(MirrorWriter::Client), b"\x05\x01\x16\x00TTTTTTTTTTTTTTTT\x00\x01s"),
        delete_topic(),
        create_topic(),
        (begin_copy(MirrorWriter::Link), b"\x05\x01\x16\x00TTTTTTTTTTTTTTTT\x01\x01s"),
        (Origin(OriginRecord::Promote { topic }), b"\x05\x01\x16\x01TTTTTTTTTTTTTTTT"),
        (Capacity(CapacityRecord::Partitions { node, partitions_max: 300 }), b"\x05\x01\x17\x00\x06\xac\x02"),
        (Balancer(BalancerRecord::Round { id: 9, now_ms: 1 }), b"\x05\x01\x18\x00\x09\x02"),
        (Balancer(BalancerRecord::Hold { partitions, until_ms: 2 }), b"\x05\x01\x18\x01\x01TTTTTTTTTTTTTTTT\x00\x04"),
        (Balancer(BalancerRecord::Drained { node, epoch: Some(5) }), b"\x05\x01\x18\x02\x06\x01\x05"),
        (set_link(), b"\x05\x01\x19\x00\x01l\x01c\x01\x01k\x01v\x00\x01\x01t"),
        (set_mirror(MirrorState::Mirroring), b"\x05\x01\x19\x02TTTTTTTTTTTTTTTT\x01l\x01tSSSSSSSSSSSSSSSS\x00"),
        (set_mirror(MirrorState::Failed("e".into())), b"\x05\x01\x19\x02TTTTTTTTTTTTTTTT\x01l\x01tSSSSSSSSSSSSSSSS\x01\x01e"),
        (set_mirror(MirrorState::Promoted), b"\x05\x01\x19\x02TTTTTTTTTTTTTTTT\x01l\x01tSSSSSSSSSSSSSSSS\x02"),
        (Link(LinkRecord::RemoveLink { name: "l".into() }), b"\x05\x01\x19\x01\x01l"),
        (Drive(DriveRecord::Failures { drive: topic, count: 2 }), b"\x05\x01\x1a\x00TTTTTTTTTTTTTTTT\x02"),
        (Remote(RemoteRecord::Directory("d".into())), b"\x05\x01\x1b\x00\x01d"),
        (FinalizeFormat { version: FormatVersion::V7 }, b"\x07\x01\x13\x07"),
        (Remote(RemoteRecord::Ownership(crate::Ownership::after(None, vec![crate::Claim { generation: 1, token: 3 }], 4))), b"\x07\x01\x1b\x01\x02\x04\x01\x01\x03\x00"),
    ]
}

#[rustfmt::skip]
fn deleted_topics() -> Vec<Golden> {
    vec![
        (FinalizeFormat { version: FormatVersion::V7 }, b"\x07\x01\x13\x07"),
        (MetadataRecord::DeletedTopics { topics: vec![TopicId([b'D'; 16])] }, b"\x07\x01\x1d\x01DDDDDDDDDDDDDDDD"),
        delete_topic(),
    ]
}

#[rustfmt::skip]
fn unclean_elections() -> Vec<Golden> {
    let (topic, to) = (TOPIC, RaftGroupId(99));
    let begin = || {
        let begin = UncleanRecord::Begin { partition: PartitionId { topic, index: 0 }, to, id: 4, at: 6 };
        (Unclean(begin), &b"\x09\x01\x1e\x00TTTTTTTTTTTTTTTT\x00\x63\x04\x06"[..])
    };
    vec![
        (FinalizeFormat { version: FormatVersion::V9 }, b"\x09\x01\x13\x09"),
        (CreateRaftGroup { group: to, voters: vec![NODE] }, b"\x01\x01\x01\x63\x01\x06"),
        create_topic(),
        (Unclean(UncleanRecord::Ended { topic }), b"\x09\x01\x1e\x01TTTTTTTTTTTTTTTT"),
        (Unclean(UncleanRecord::Expelled { directory: topic }), b"\x09\x01\x1e\x02TTTTTTTTTTTTTTTT"),
        begin(),
        (CancelReassignment { topic, index: 0 }, b"\x01\x01\x10TTTTTTTTTTTTTTTT\x00"),
        begin(),
        delete_topic(),
    ]
}

#[rustfmt::skip]
fn deletion_after_uploads() -> Vec<Golden> {
    let loss = DeletionLoss { topic: TOPIC, name: "t".into(), description: "d".into() };
    vec![
        (FinalizeFormat { version: FormatVersion::V14 }, b"\x0e\x01\x13\x0e"),
        create_topic(),
        (Remote(RemoteRecord::BeginDeletion(TOPIC)), b"\x0e\x01\x1b\x02TTTTTTTTTTTTTTTT"),
        (Remote(RemoteRecord::AbortTransactions(TOPIC)), b"\x0e\x01\x1b\x03TTTTTTTTTTTTTTTT"),
        (Remote(RemoteRecord::DeletionLoss(loss)), b"\x0e\x01\x1b\x04TTTTTTTTTTTTTTTT\x01t\x01d"),
        delete_topic(),
    ]
}

#[rustfmt::skip]
fn lost_nodes() -> Vec<Golden> {
    let recovered = || {
        let record = UncleanRecord::Recovered { partition: PartitionId { topic: TOPIC, index: 0 }, end: 4 };
        (Unclean(record), &b"\x0e\x01\x1e\x05TTTTTTTTTTTTTTTT\x00\x08"[..])
    };
    vec![
        (Unclean(UncleanRecord::Removed { directory: TOPIC }), b"\x0e\x01\x1e\x03TTTTTTTTTTTTTTTT"),
        create_topic(),
        (Unclean(UncleanRecord::OffsetsLost { index: 2, until_ms: 3 }), b"\x0e\x01\x1e\x04\x04\x06"),
        recovered(),
        delete_topic(),
        (Unclean(UncleanRecord::OffsetsRestored { index: 2 }), b"\x0e\x01\x1e\x06\x04"),
    ]
}

#[rustfmt::skip]
fn absent_replicas() -> Vec<Golden> {
    let lagging = |is_lagging| RedundancyRecord::lagging(PartitionId { topic: TOPIC, index: 0 }, NODE, is_lagging);
    vec![
        (FinalizeFormat { version: FormatVersion::V15 }, b"\x0f\x01\x13\x0f"),
        (BalancerRecord::first_leader(GROUP, NODE), b"\x0f\x01\x18\x04\x07\x06"),
        create_topic(),
        (lagging(true), b"\x0f\x01\x1c\x02TTTTTTTTTTTTTTTT\x00\x06\x01"),
        (lagging(false), b"\x0f\x01\x1c\x02TTTTTTTTTTTTTTTT\x00\x06\x00"),
        (lagging(true), b"\x0f\x01\x1c\x02TTTTTTTTTTTTTTTT\x00\x06\x01"),
        delete_topic(),
    ]
}
