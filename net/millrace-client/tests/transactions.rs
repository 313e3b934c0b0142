//! Transactions in both versions of the protocol.

use millrace_client::{Error, Event, Start};
use protocol::{ApiKey, ErrorCode};

use crate::groups::in_group;
use crate::mock::{Fault, World};
use crate::producing::outcomes;

/// An open transaction in each version, which has written record 0.
fn both() -> [World; 2] {
    [false, true].map(|is_v2| {
        let mut options = in_group();
        options.transactional_id = Some("id".into());
        let mut world = World::unconnected(options);
        world.brokers.coordinators.is_v2 = is_v2;
        world.run_ms(100);
        world.session.producer(0).begin_transaction().unwrap();
        world.send(0, 0..1);
        assert_eq!(outcomes(&mut world), "W");
        world
    })
}

fn send_offset(world: &mut World, offset: i64) {
    let (mut producer, mut consumer) = world.session.split(0);
    consumer.assign(world.topic.partition(1), Start::Offset(offset)).unwrap();
    consumer.pause(world.topic.partition(1)).unwrap();
    producer.send_offsets(consumer.offsets().unwrap()).unwrap();
}

fn commit(world: &mut World) -> Event {
    world.session.producer(0).commit_transaction().unwrap();
    world.run_ms(1000);
    let [event] = <[Event; 1]>::try_from(world.news()).unwrap();
    event
}

fn assert_next_commits(world: &mut World) {
    world.deliveries();
    world.session.producer(0).begin_transaction().unwrap();
    world.send(0, 100..102);
    assert_eq!((commit(world), outcomes(world)), (Event::TransactionCommitted, "WW".into()));
}

#[test]
fn only_version_1_adds_partitions_and_groups_by_requests_of_their_own() {
    for (mut world, added) in both().into_iter().zip([1, 0]) {
        send_offset(&mut world, 42);
        assert_eq!(commit(&mut world), Event::TransactionCommitted);
        let counts =
            [ApiKey::AddPartitionsToTxn, ApiKey::AddOffsetsToTxn].map(|it| world.count(it));
        assert_eq!((counts, world.brokers.coordinators.committed[&1]), ([added; 2], 42));
        assert_next_commits(&mut world);
    }
}

#[test]
fn a_batch_that_is_split_commits_with_its_transaction() {
    for mut world in both() {
        world.brokers.logs[0].batch_bytes_max = Some(100);
        (1..10).for_each(|number| world.try_send(0, number).unwrap());
        assert_eq!(commit(&mut world), Event::TransactionCommitted);
        assert_eq!(world.brokers.logs[0].numbers(), Vec::from_iter(0..10));
        assert_next_commits(&mut world);
    }
}

#[test]
fn every_step_survives_a_lost_response_and_a_moved_coordinator() {
    use ApiKey::{AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, Produce, TxnOffsetCommit};
    for api in [AddPartitionsToTxn, Produce, AddOffsetsToTxn, TxnOffsetCommit, EndTxn] {
        for mut world in both() {
            world.brokers.coordinators.broker = 2;
            world.fault(api, Fault::Reject(ErrorCode::ConcurrentTransactions));
            world.fault(api, Fault::Cut(9));
            world.send(1, 1..2);
            send_offset(&mut world, 42);
            assert_eq!(commit(&mut world), Event::TransactionCommitted, "{api:?}");
            assert_eq!(world.brokers.coordinators.outcomes, [true]);
            assert_eq!(world.brokers.logs[1].numbers(), [1]);
        }
    }
}

#[test]
fn a_commit_waits_for_its_records_and_aborts_if_one_fails() {
    for mut world in both() {
        world.fault(ApiKey::Produce, Fault::Reject(ErrorCode::InvalidRecord));
        world.try_send(0, 1).unwrap();
        send_offset(&mut world, 42);
        let Event::TransactionAborted { cause, .. } = commit(&mut world) else {
            panic!("committed")
        };
        assert_eq!(cause.unwrap().code().unwrap().name(), Some("INVALID_RECORD"));
        assert_eq!(world.brokers.coordinators.outcomes, [false]);
        assert!(world.brokers.coordinators.committed.is_empty());
        assert_next_commits(&mut world);
    }
}

#[test]
fn a_failed_transaction_takes_no_more_records() {
    for mut world in both() {
        world.fault(ApiKey::TxnOffsetCommit, Fault::Reject(ErrorCode::IllegalGeneration));
        send_offset(&mut world, 42);
        world.run_ms(100);
        assert_eq!(world.try_send(0, 1).unwrap_err().code().unwrap().number(), 22);
        assert!(matches!(commit(&mut world), Event::TransactionAborted { cause: Some(_), .. }));
        assert_next_commits(&mut world);
    }
}

#[test]
fn an_abort_drops_queued_records_and_a_late_batch_cannot_join_the_next_transaction() {
    for mut world in both() {
        world.send(1, 1..2);
        world.silent.insert(1);
        world.send(1, 2..3);
        world.try_send(0, 3).unwrap();
        world.session.producer(0).abort_transaction().unwrap();
        world.brokers.logs[1].elect(2);
        world.run_ms(500);
        assert!(matches!(world.news()[..], [Event::TransactionAborted { cause: None, .. }]));
        assert_eq!(outcomes(&mut world), "WN?");

        world.session.producer(0).begin_transaction().unwrap();
        world.send(1, 4..5);
        world.brokers.logs[1].elect(1);
        world.silent.clear();
        assert_eq!(commit(&mut world), Event::TransactionCommitted);
        assert_eq!(world.brokers.logs[1].numbers(), [1, 4]);
    }
}

#[test]
fn a_fenced_producer_fails_for_good() {
    for mut world in both() {
        world.brokers.coordinators.producer_epoch += 5;
        world.send(0, 1..2);
        let Event::ProducerFailed { error, .. } = commit(&mut world) else { panic!("not fenced") };
        assert_eq!(error.code().unwrap().name(), Some("PRODUCER_FENCED"));
        assert_eq!(world.session.producer(0).begin_transaction(), Err(error));
        assert!(world.session.producer(0).is_idle());
    }
}

#[test]
fn an_empty_transaction_needs_no_request_and_calls_out_of_order_are_errors() {
    for mut world in both() {
        let is_wrong = |result| matches!(result, Err(Error::WrongState { .. }));
        assert!(is_wrong(world.session.producer(0).begin_transaction()));
        commit(&mut world);
        assert!(is_wrong(world.try_send(0, 1)));
        assert!(is_wrong(world.session.producer(0).abort_transaction()));
        world.session.producer(0).begin_transaction().unwrap();
        assert_eq!(
            (commit(&mut world), world.count(ApiKey::EndTxn)),
            (Event::TransactionCommitted, 1)
        );
    }
}

#[test]
fn committed_offsets_are_looked_up_only_after_the_predecessor_is_fenced() {
    let mut options = in_group();
    options.transactional_id = Some("id".into());
    let mut world = World::unconnected(options);
    crate::consuming::append(&mut world, 0, 0..3);
    for _ in 0..20 {
        world.fault(ApiKey::InitProducerId, Fault::Reject(ErrorCode::ConcurrentTransactions));
    }
    world.session.consumer().assign(world.topic.partition(0), Start::Committed).unwrap();
    world.run_ms(200);
    let was_idle = world.session.producer(0).is_idle();
    // The predecessor's last transaction.
    world.brokers.coordinators.committed.insert(0, 2);
    world.run_ms(1000);
    assert_eq!(world.read(), [2]);
    assert!(!was_idle && world.session.producer(0).is_idle());
}

#[test]
fn a_commit_that_was_sent_twice_leads_to_a_new_epoch_so_that_it_cannot_end_the_next_transaction() {
    for mut world in both() {
        let epoch = world.brokers.coordinators.producer_epoch;
        world.fault(ApiKey::EndTxn, Fault::Drop);
        assert_eq!(commit(&mut world), Event::TransactionCommitted);
        assert_eq!(world.brokers.coordinators.producer_epoch, epoch + 1);
        assert_next_commits(&mut world);
    }
}

#[test]
fn a_transaction_that_has_timed_out_counts_as_aborted_whichever_request_comes_next() {
    let requests: [fn(&mut World); 3] = [
        |_| {},
        |world| world.send(0, 1..2),
        |world| {
            world.fault(ApiKey::TxnOffsetCommit, Fault::Reject(ErrorCode::InvalidProducerEpoch));
            send_offset(world, 42);
        },
    ];
    for request in requests {
        let [_, mut world] = both();
        world.brokers.coordinators.time_out(&mut world.brokers.logs);
        request(&mut world);
        assert!(matches!(commit(&mut world), Event::TransactionAborted { cause: Some(_), .. }));
        assert_next_commits(&mut world);
    }
}
