//! The limits on memory, partitions and waiting requests.

use coordinator_core::{Producer, StateMachine};
use limiter::{Holder, Pool, Requester};
use transaction_coordinator::*;

use crate::world::{World, partitions};

const FIRST: Producer = Producer { id: 1, epoch: 0 };

fn add(indexes: std::ops::Range<i32>) -> Request {
    let (partitions, protocol) = (partitions(indexes), Protocol::Classic);
    Request::Operate("x".into(), Operation::AddPartitions { producer: FIRST, partitions, protocol })
}

fn commit() -> Request {
    let end = Operation::End { producer: FIRST, is_commit: true, protocol: Protocol::Classic };
    Request::Operate("x".into(), end)
}

#[test]
fn the_default_limits_admit_100_000_ids() {
    let mut world = World::new(Settings::default());
    for n in 0..100_000 {
        assert!(world.init(&format!("flink-sink-0123456789abcdef-{n}")).is_ok());
    }
    assert_eq!(world.coordinator.stats().transactional_ids, 100_000);
    world.wait(604_800_000 + 2 * 3_600_000);
    assert_eq!((world.coordinator.stats(), world.settings.ids_pool.used()), Default::default());
}

#[test]
fn a_flood_of_ids_is_bounded_and_neither_displaces_nor_blocks_others() {
    let settings = Settings { ids_pool: Pool::of_bytes(10_000), ..Settings::default() };
    let mut world = World::new(settings);
    assert_eq!(world.init("x"), Ok(Reply::Producer(FIRST)));
    let admitted = (0..100).filter(|n| world.init(&format!("flood-{n}")).is_ok()).count();
    assert!((1..30).contains(&admitted), "{admitted} ids");
    assert_eq!(world.init("flood-99"), Err(TransactionError::MemoryLimitReached));
    assert!(world.settings.ids_pool.used() <= 10_000);

    world.wait(900_000);
    assert_eq!(world.call(add(0..50)), Ok(Reply::Added));
    assert_eq!(world.call(commit()), Ok(Reply::Producer(FIRST)));
    assert_eq!(world.init("flood-99"), Err(TransactionError::MemoryLimitReached));
    world.coordinator.set_requester(Requester { user: "bob".into(), client_id: "c".into() });
    assert!(world.init("payments").is_ok());
    assert_eq!(world.coordinator.stats().transactional_ids, admitted + 2);
    assert_eq!(world.call(add(0..1)), Ok(Reply::Added));
}

#[test]
fn partitions_are_limited_per_transaction_and_per_node() {
    let mut world = World::new(Settings { partitions_bytes_max: 1_000, ..Settings::default() });
    assert!(world.init("x").is_ok());
    assert_eq!(world.call(add(0..200)), Ok(Reply::Added));
    assert_eq!(world.call(add(200..300)), Err(TransactionError::TooManyPartitions));
    let pool = &world.settings.partitions_pool;
    let _elsewhere = pool.hold(2 * pool.limit(), Holder::default());
    assert_eq!(world.call(add(200..201)), Err(TransactionError::MemoryLimitReached));
    assert!(world.call(commit()).is_ok());
    assert_eq!(world.written_markers[0].partitions["t"].len(), 200);
}

#[test]
fn waiting_requests_are_limited_and_dropped_when_abandoned() {
    let mut world = World::new(Settings { waiting_requests_max: 2, ..Settings::default() });
    world.holds_markers = true;
    assert!(world.init("x").is_ok() && world.call(add(0..1)).is_ok());
    assert!(world.call(commit()).is_ok());
    let (_abandoned, awaited) = (world.request(add(1..2)), world.request(add(2..3)));
    assert_eq!(world.call(add(3..4)), Err(TransactionError::ConcurrentTransactions));
    assert!(world.init("other").is_ok());
    world.coordinator.retain_responses(|token| token == awaited);
    world.write_markers();
    assert_eq!(world.responses, [(awaited, Ok(Reply::Added))]);
}

#[test]
fn an_id_that_no_record_can_hold_is_rejected() {
    let mut world = World::new(Settings::default());
    for id in [String::new(), "x".repeat(32_768)] {
        assert_eq!(world.init(&id), Err(TransactionError::InvalidTransactionalId));
    }
    assert!(world.init(&"x".repeat(32_767)).is_ok());
}
