//! The bytes of `__transaction_state`, laid out from Kafka 4.3's `TransactionLogValue` schema.

use coordinator_core::{Producer, Record, ReplayedRecord, StateMachine};
use transaction_coordinator::*;

use crate::world::{World, partitions};

const KEY: &str = "0000 0001 78";
const EMPTY: &str = "0001 0000000000000001 0000 0000ea60 00 00 \
                     00000000000f4240 ffffffffffffffff 00";
const PREPARE_COMMIT: &str = "0001 0000000000000001 7fff 0000ea60 02 02 0274 02 00000005 00 \
                              00000000000f4240 00000000000f4240 02 0108 0000000000000002 0202 0002";
const COMPLETE_COMMIT: &str = "0001 0000000000000002 0000 0000ea60 04 01 00000000000f4240 \
                               00000000000f4240 02 0008 0000000000000001 0202 0002";
const ONGOING_V0: &str = "0000 0000000000000009 0003 0000ea60 01 00000001 000174 00000001 00000005 \
                          00000000000f4240 00000000000f4240";

fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u32> = text.chars().filter_map(|digit| digit.to_digit(16)).collect();
    digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8).collect()
}

fn record(value: &str) -> Record {
    Record { key: hex(KEY).into(), value: Some(hex(value).into()) }
}

#[test]
fn records_have_kafkas_layout() {
    let mut world = World::new(Settings::default());
    assert!(world.init("x").is_ok());
    assert_eq!(world.log, [record(EMPTY)]);
    world.skip_to_epoch(32_766);
    let (producer, protocol) = (Producer { id: 1, epoch: 32_766 }, Protocol::EpochBump);
    let add = Operation::AddPartitions { producer, partitions: partitions([5]), protocol };
    for operation in [add, Operation::End { producer, is_commit: true, protocol }] {
        assert!(world.call(Request::Operate("x".into(), operation)).is_ok());
    }
    assert_eq!(world.log[2..], [record(PREPARE_COMMIT), record(COMPLETE_COMMIT)]);
}

#[test]
fn version_0_is_read() {
    let mut world = World::new(Settings::default());
    world.log.push(record(ONGOING_V0));
    world.restart();
    let producer = Producer { id: 9, epoch: 3 };
    let verify = Operation::VerifyPartitions { producer, partitions: partitions([4, 5]) };
    let verified = world.call(Request::Operate("x".into(), verify));
    assert_eq!(verified, Ok(Reply::Verified(vec![false, true])));
}

#[test]
fn truncated_values_are_errors_and_unknown_key_types_are_skipped() {
    let mut coordinator = TransactionCoordinator::new(Settings::default());
    let mut replay = |key: &str, value: &[u8]| {
        let (key, value) = (&hex(key), Some(value));
        coordinator.replay(ReplayedRecord { offset: 0, producer: None, key, value })
    };
    let value = hex(PREPARE_COMMIT);
    for length in 0..value.len() {
        assert!(replay(KEY, &value[..length]).is_err(), "{length} bytes");
    }
    assert_eq!(replay("0001 0001 78", &value), Ok(false));
    assert_eq!(coordinator.stats().transactional_ids, 0);
}
