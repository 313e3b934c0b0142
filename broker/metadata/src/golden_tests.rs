//! The stored bytes of every metadata record of format versions 1 and 2. They never change.

use crate::MetadataRecord::*;
use crate::*;

const TOPIC: TopicId = TopicId([b'T'; 16]);
const NODE: NodeId = NodeId(3);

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

#[test]
fn every_record_keeps_its_bytes() {
    let (node, topic, index, group) = (NODE, TOPIC, 1, RaftGroupId(7));
    let partition = PartitionRecord { group, epoch_base: -3 };
    let (partitions, configs) = (vec![partition], vec![("k".into(), "v".into())]);
    let golden: [(MetadataRecord, &[u8]); 25] = [
        (
            RegisterNode { node, rack: None, endpoints: broker().endpoints },
            b"\x01\x01\x00\x06\x00\x01\x01L\x01P\x01h\xac\x02",
        ),
        (CreateRaftGroup { group, voters: vec![node] }, b"\x01\x01\x01\x07\x01\x06"),
        (
            CreateTopic { topic, name: "n".into(), partitions: partitions.clone(), configs },
            b"\x01\x01\x02TTTTTTTTTTTTTTTT\x01n\x01\x07\x05\x01\x01k\x01v",
        ),
        (AddPartitions { topic, partitions }, b"\x01\x01\x03TTTTTTTTTTTTTTTT\x01\x07\x05"),
        (DeleteTopic { topic }, b"\x01\x01\x04TTTTTTTTTTTTTTTT"),
        (alter(ConfigResource::Topic(topic), Some("v")), b"\x01\x01\x05\x00TTTTTTTTTTTTTTTT\x01\x01k\x01\x01v"),
        (alter(ConfigResource::Broker(Some(node)), None), b"\x01\x01\x05\x01\x01\x06\x01\x01k\x00"),
        (alter(ConfigResource::Group("g".into()), None), b"\x01\x01\x05\x02\x01g\x01\x01k\x00"),
        (alter(ConfigResource::ClientMetrics("m".into()), None), b"\x01\x01\x05\x03\x01m\x01\x01k\x00"),
        (ProducerIds { next: 1000 }, b"\x01\x01\x06\xd0\x0f"),
        (ClusterId { id: "c".into() }, b"\x01\x01\x07\x01c"),
        (
            RegisterBroker(broker()),
            b"\x01\x01\x08\x06\x01\x01r\x01\x01L\x01P\x01h\xac\x02TTTTTTTTTTTTTTTT\x01p\x09\x04\x05\x01",
        ),
        (Fence { node }, b"\x01\x01\x09\x06"),
        (Unfence { node }, b"\x01\x01\x0a\x06"),
        (RemoveNode { node }, b"\x01\x01\x0b\x06"),
        (BeginReassignment { topic, index, to: group, id: 9 }, b"\x01\x01\x0cTTTTTTTTTTTTTTTT\x02\x07\x09"),
        (SealReassignment { topic, index, at: 9 }, b"\x01\x01\x0dTTTTTTTTTTTTTTTT\x02\x09"),
        (UnsealReassignment { topic, index }, b"\x01\x01\x0eTTTTTTTTTTTTTTTT\x02"),
        (FinishReassignment { topic, index, partition }, b"\x01\x01\x0fTTTTTTTTTTTTTTTT\x02\x07\x05"),
        (CancelReassignment { topic, index }, b"\x01\x01\x10TTTTTTTTTTTTTTTT\x02"),
        (ExpelNode { node }, b"\x01\x01\x11\x06"),
        (ChangeRaftGroup { group, voters: vec![] }, b"\x01\x01\x12\x07\x00"),
        (Security(security::SecurityRecord::HadScramCredentials), b"\x03\x01\x15\x08"),
 (FinalizeFormat { version: FormatVersion::V2 }, b"\x02\x01\x13\x02"),
        (
            RegisterController(broker()),
            b"\x02\x01\x14\x06\x01\x01r\x01\x01L\x01P\x01h\xac\x02TTTTTTTTTTTTTTTT\x01p\x09\x04\x05\x01",
        ),
    ];
    for (record, bytes) in golden {
        let records = vec![record];
        assert_eq!(encode_records(&records), bytes, "{records:?}");
        assert_eq!(decode_records(bytes), Ok(records));
    }
}

#[test]
fn a_field_of_a_later_version_is_not_dropped_silently() {
    let error = decode_records(b"\x01\x01\x09\x06\x05\x00").unwrap_err();
    assert!(error.ends_with("unknown field 5"), "{error}");
}
