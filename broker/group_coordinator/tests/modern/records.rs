//! Decodes and re-encodes records that Apache Kafka's own classes have encoded.

use std::sync::Arc;

use group_coordinator::record::ModernRecord;
use group_coordinator::*;

use crate::golden::hex;

fn kafka_records() -> impl Iterator<Item = (&'static str, Vec<u8>, Vec<u8>)> {
    include_str!("records.tsv").lines().skip(1).map(|line| {
        let [name, key, value] = Vec::from_iter(line.split('\t'))[..] else { panic!("{line}") };
        (name, hex(key), hex(value))
    })
}

fn change(wanted: &str) -> Change {
    let (_, key, value) = kafka_records().find(|(name, ..)| *name == wanted).unwrap();
    ModernRecord::read(&key, Some(&value)).unwrap().unwrap().change
}

#[test]
fn every_record_is_written_back_byte_for_byte_and_a_truncated_one_is_an_error() {
    for (name, key, value) in kafka_records() {
        let record = ModernRecord::read(&key, Some(&value)).unwrap().expect(name);
        assert!(name.to_lowercase().starts_with(record.group_type.name()), "{name}");
        let written = ModernRecord::write(&record.group_id, record.group_type, &record.change);
        assert_eq!(
            (&written.key[..], written.value.as_deref()),
            (&key[..], Some(&value[..])),
            "{name}"
        );
        assert!(ModernRecord::read(&key, None).unwrap().unwrap().change.is_tombstone(), "{name}");
        for length in 0..value.len() {
            assert!(ModernRecord::read(&key, Some(&value[..length])).is_err(), "{name} {length}");
        }
    }
}

#[test]
fn fields_have_the_values_that_kafka_was_given() {
    let unit = |partition| Source::Topic([7; 16]).unit(partition);
    let current = CurrentAssignment {
        epoch: 4,
        previous_epoch: 3,
        state: MemberState::Unrevoked,
        assigned: [(unit(0), 2), (unit(2), 4)].into(),
        revoking: [(unit(1), 3)].into(),
    };
    let expected = Change::Current("m".into(), Some(current));
    assert_eq!(change("ConsumerGroupCurrentMemberAssignment"), expected);
    let epoch = GroupEpoch {
        epoch: 5,
        metadata_hash: 9,
        validated_topology_epoch: 1,
        standby_replicas: Some(2),
    };
    assert_eq!(change("StreamsGroupMetadata"), Change::GroupEpoch(Some(epoch)));
    let member = MemberMetadata {
        instance_id: Some("i".into()),
        rack_id: Some("r".into()),
        client_id: "c".into(),
        client_host: "/h".into(),
        rebalance_timeout_ms: 300,
        streams: Some(Arc::new(StreamsMember {
            topology_epoch: 1,
            process_id: "p".into(),
            endpoint: Some(("h".into(), 40_000)),
            tags: vec![("k".into(), "v".into())],
        })),
        ..MemberMetadata::default()
    };
    assert_eq!(change("StreamsGroupMemberMetadata"), Change::Member("m".into(), Some(member)));
}
