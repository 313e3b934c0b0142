//! A transaction commits the positions of the records that were read for it, or they are read
//! again.

use millrace_client::{Error, Event, OffsetReset, Options, ProducerRecord, Session, Start};
use protocol::{ApiKey, ErrorCode};

use crate::consuming::append;
use crate::groups::in_group;
use crate::mock::{Fault, World, options};
use crate::replay::seek;

pub fn transactional(mut options: Options) -> Options {
    options.transactional_id = Some("id".into());
    options
}

/// Owns partition 0, and has fetched records 0 to 2 of it. The group has no offset to return to.
pub fn member(mut options: Options) -> World {
    options.offset_reset = OffsetReset::Latest;
    let mut world = World::new(options);
    world.brokers.coordinators.assignment = vec![0];
    world.session.consumer().subscribe(&[world.topic]).unwrap();
    world.run_ms(200);
    append(&mut world, 0, 0..3);
    world.run_ms(0);
    world.events();
    world
}

/// Has copied the three records in a transaction that is still open.
pub fn copier() -> World {
    let mut world = member(transactional(in_group()));
    assert_eq!(copy(&mut world), [0, 1, 2]);
    world
}

pub fn begin(world: &mut World) {
    world.session.producer(0).begin_transaction().unwrap();
}

fn copy(world: &mut World) -> Vec<u64> {
    begin(world);
    let numbers = world.read();
    numbers.iter().for_each(|number| world.try_send(1, *number).unwrap());
    numbers
}

pub fn send_offsets(world: &mut World) {
    let (mut producer, mut consumer) = world.session.split(0);
    producer.send_offsets(consumer.offsets().unwrap()).unwrap();
}

pub fn commits(world: &mut World) -> bool {
    world.session.producer(0).commit_transaction().unwrap();
    world.run_ms(500);
    assert!(world.session.producer(0).is_idle());
    world.events().contains(&Event::TransactionCommitted)
}

pub fn abort(world: &mut World) {
    world.session.producer(0).abort_transaction().unwrap();
    world.run_ms(500);
}

#[test]
fn the_input_of_an_aborted_transaction_is_read_again() {
    let mut world = copier();
    abort(&mut world);
    assert_eq!(copy(&mut world), [0, 1, 2]);
    world.fault(ApiKey::Produce, Fault::Reject(ErrorCode::InvalidRecord));
    send_offsets(&mut world);
    assert!(!commits(&mut world));
    assert_eq!(copy(&mut world), [0, 1, 2]);
    send_offsets(&mut world);
    assert!(commits(&mut world));
    assert_eq!(world.brokers.coordinators.committed[&0], 3);
}

#[test]
fn an_abort_rewinds_to_the_latest_commit_of_either_kind() {
    let mut world = member(transactional(in_group()));
    begin(&mut world);
    assert_eq!(world.next_number(), Ok(Some(0)));
    send_offsets(&mut world);
    assert_eq!(world.read(), [1, 2]);
    assert!(commits(&mut world));
    begin(&mut world);
    abort(&mut world);
    assert_eq!(copy(&mut world), [1, 2]);
    world.session.consumer().commit_offset(world.topic.partition(0), 2).unwrap();
    abort(&mut world);
    assert_eq!(world.read(), [2]);
}

#[test]
fn an_abort_undoes_an_earlier_seek_but_not_a_later_one() {
    let mut world = copier();
    let partition = world.topic.partition(0);
    world.session.consumer().seek(partition, Start::Latest).unwrap();
    abort(&mut world);
    assert_eq!(copy(&mut world), [0, 1, 2]);
    let (mut producer, mut consumer) = world.session.split(0);
    producer.abort_transaction().unwrap();
    consumer.seek(partition, Start::Offset(2)).unwrap();
    world.run_ms(500);
    assert_eq!(world.read(), [2]);
}

#[test]
fn a_transaction_aborts_if_a_partition_of_its_input_has_left() {
    let departures: [fn(&mut World); 3] = [
        |world| world.brokers.coordinators.owned = None,
        |world| world.brokers.coordinators.assignment.clear(),
        |world| world.session.consumer().unsubscribe(),
    ];
    for (depart, takes_offsets_first) in departures.iter().flat_map(|it| [(it, false), (it, true)])
    {
        let mut world = copier();
        let early = takes_offsets_first.then(|| world.session.consumer().offsets().unwrap());
        depart(&mut world);
        world.run_ms(1500);
        world.events();
        world.run_ms(100);
        let offsets = early.unwrap_or_else(|| world.session.consumer().offsets().unwrap());
        world.session.producer(0).send_offsets(offsets).unwrap();
        assert!(!commits(&mut world));
        copy(&mut world);
        send_offsets(&mut world);
        assert!(commits(&mut world));
    }
}

#[test]
fn a_transaction_that_got_the_offsets_of_a_revoked_partition_commits() {
    let mut world = copier();
    world.brokers.coordinators.assignment.clear();
    world.run_ms(1500);
    assert!(matches!(world.events()[..], [Event::Revoked { .. }]));
    send_offsets(&mut world);
    world.run_ms(100);
    assert_eq!(world.brokers.coordinators.owned, Some(vec![]));
    send_offsets(&mut world);
    assert!(commits(&mut world));
    assert_eq!(world.brokers.coordinators.committed[&0], 3);
}

#[test]
fn offsets_from_before_an_abort_or_before_the_input_do_not_commit() {
    let mut world = copier();
    let offsets = world.session.consumer().offsets().unwrap();
    abort(&mut world);
    begin(&mut world);
    world.session.producer(0).send_offsets(offsets).unwrap();
    assert!(!commits(&mut world));

    begin(&mut world);
    send_offsets(&mut world);
    assert_eq!(world.next_number(), Ok(Some(0)));
    world.send(1, 0..1);
    assert!(!commits(&mut world));
}

#[test]
fn offsets_that_were_taken_before_the_input_do_not_commit_when_they_are_sent_last() {
    let mut world = member(transactional(in_group()));
    let offsets = world.session.consumer().offsets().unwrap();
    copy(&mut world);
    world.session.producer(0).send_offsets(offsets).unwrap();
    assert!(!commits(&mut world));

    // Records that are read ahead, before the transaction, may be left for the next one.
    assert_eq!(world.next_number(), Ok(Some(0)));
    let offsets = world.session.consumer().offsets().unwrap();
    assert_eq!(world.read(), [1, 2]);
    begin(&mut world);
    world.send(1, 0..1);
    world.session.producer(0).send_offsets(offsets).unwrap();
    assert!(commits(&mut world));
    assert_eq!(world.brokers.coordinators.committed[&0], 1);
}

#[test]
fn the_offsets_cover_the_input_while_a_seek_looks_for_its_position() {
    for start in [Start::Latest, Start::Earliest, Start::TimestampMs(0), Start::Committed] {
        let mut world = copier();
        for _ in 0..2 {
            world.session.consumer().seek(world.topic.partition(0), start).unwrap();
        }
        send_offsets(&mut world);
        assert!(commits(&mut world));
        assert_eq!(world.brokers.coordinators.committed.get(&0), Some(&3), "{start:?}");
    }
}

#[test]
fn a_partition_that_is_denied_is_left_out_of_the_offsets_of_the_others() {
    let mut world = World::new(transactional(in_group()));
    append(&mut world, 0, 0..3);
    world.fault(ApiKey::Fetch, Fault::Reject(ErrorCode::TopicAuthorizationFailed));
    for partition in [1, 0] {
        world
            .session
            .consumer()
            .assign(world.topic.partition(partition), Start::Offset(0))
            .unwrap();
        world.run_ms(100);
    }
    assert!(matches!(world.next_number(), Err(Error::Stopped { .. })));
    for (expected, resumes) in [(vec![0], true), (vec![0, 1], false)] {
        copy(&mut world);
        send_offsets(&mut world);
        assert!(commits(&mut world));
        assert_eq!(Vec::from_iter(world.brokers.coordinators.committed.keys().copied()), expected);
        if resumes {
            world.session.consumer().resume(world.topic.partition(1)).unwrap();
            world.run_ms(500);
            world.session.consumer().pause(world.topic.partition(1)).unwrap();
        }
    }
}

/// Begins a transaction of `writer` with the offsets after the three records of `reader`.
fn copy_between(reader: &mut World, writer: &mut World) {
    reader.run_ms(500);
    begin(writer);
    assert_eq!(reader.read(), [0, 1, 2]);
    writer.send(1, 0..3);
    writer.session.producer(0).send_offsets(reader.session.consumer().offsets().unwrap()).unwrap();
}

#[test]
fn the_consumer_of_another_client_rewinds_even_if_the_abort_came_before_its_offsets() {
    let (mut reader, mut writer) = (member(in_group()), World::new(transactional(options())));
    begin(&mut writer);
    reader.read();
    abort(&mut writer);
    begin(&mut writer);
    writer.session.producer(0).send_offsets(reader.session.consumer().offsets().unwrap()).unwrap();
    assert!(!commits(&mut writer));
    copy_between(&mut reader, &mut writer);
    abort(&mut writer);
    copy_between(&mut reader, &mut writer);
    assert!(commits(&mut writer));
}

#[test]
fn an_abort_that_has_the_offsets_of_one_consumer_also_rewinds_the_other() {
    let (mut first, mut second) = (member(in_group()), member(in_group()));
    let mut writer = World::new(transactional(options()));
    copy_between(&mut first, &mut writer);
    assert_eq!(second.read(), [0, 1, 2]);
    abort(&mut writer);
    for (records, is_committed) in [(vec![], false), (vec![0, 1, 2], true)] {
        copy_between(&mut first, &mut writer);
        second.run_ms(500);
        assert_eq!(second.read(), records);
        let offsets = second.session.consumer().offsets().unwrap();
        writer.session.producer(0).send_offsets(offsets).unwrap();
        assert_eq!(commits(&mut writer), is_committed);
    }
}

#[test]
fn the_group_decides_where_reading_continues_after_a_producer_is_dropped_during_its_commit() {
    for (committed, expected) in [(None, vec![0, 1, 2]), (Some((0, 3)), vec![])] {
        let (mut reader, mut writer) = (member(in_group()), World::new(transactional(options())));
        copy_between(&mut reader, &mut writer);
        writer.fault(ApiKey::EndTxn, Fault::Replace(Vec::new()));
        writer.session.producer(0).commit_transaction().unwrap();
        writer.run_ms(500);
        drop(writer);
        reader.brokers.coordinators.committed.extend(committed);
        reader.run_ms(500);
        assert_eq!(reader.read(), expected);
    }
}

/// Copies up to two records, and fails at the one with this offset.
pub fn transact(world: &mut World, failing_offset: i64) -> Result<usize, Error> {
    let (mut producer, mut consumer) = world.session.split(0);
    let output = ProducerRecord::to(world.topic).partition(1);
    producer.transact(&mut consumer, 2, |record, producer| match record.offset {
        offset if offset == failing_offset => Err(Error::BufferFull),
        _ => producer.send(output.value(record.value.unwrap())).map(drop),
    })
}

#[test]
fn transact_commits_what_was_processed_and_repeats_what_failed() {
    let mut world = member(transactional(in_group()));
    for (failing_offset, result) in
        [(1, Err(Error::BufferFull)), (9, Ok(2)), (9, Ok(1)), (9, Ok(0))]
    {
        assert_eq!(transact(&mut world, failing_offset), result);
        assert_eq!(transact(&mut world, failing_offset), Ok(0));
        world.run_ms(500);
    }
    assert_eq!(world.brokers.logs[1].numbers(), [0, 1, 2]);
    assert_eq!((world.brokers.coordinators.committed[&0], world.events().len()), (3, 3));
}

#[test]
fn transact_commits_the_records_before_a_stop() {
    let mut world = member(transactional(in_group()));
    world.fault(ApiKey::Fetch, Fault::Reject(ErrorCode::TopicAuthorizationFailed));
    assert_eq!(transact(&mut world, 9), Ok(2));
    world.run_ms(500);
    assert!(matches!(transact(&mut world, 9), Err(Error::Stopped { .. })));
    world.run_ms(500);
    assert_eq!(world.brokers.coordinators.committed[&0], 3);
}

#[test]
fn transact_returns_the_cause_of_an_abort_once_if_a_repetition_is_hopeless() {
    for (api, code, is_hopeless) in [
        (ApiKey::Produce, ErrorCode::InvalidRecord, true),
        (ApiKey::Produce, ErrorCode::CorruptMessage, true),
        (ApiKey::TxnOffsetCommit, ErrorCode::GroupAuthorizationFailed, true),
        (ApiKey::TxnOffsetCommit, ErrorCode::IllegalGeneration, false),
        (ApiKey::Produce, ErrorCode::TransactionAbortable, false),
    ] {
        let mut world = member(transactional(in_group()));
        world.fault(api, Fault::Reject(code));
        assert_eq!(transact(&mut world, 9), Ok(2));
        world.run_ms(500);
        if is_hopeless {
            assert_eq!(transact(&mut world, 9).unwrap_err().code().unwrap().number(), code.code());
        }
        assert_eq!(transact(&mut world, 9), Ok(2));
    }
}

#[test]
fn after_a_replay_an_abort_repeats_only_the_records_of_transact_whatever_the_group_has() {
    for committed in [None, Some((0, 0)), Some((0, 1)), Some((0, 3))] {
        let mut world = member(transactional(in_group()));
        world.brokers.coordinators.committed.extend(committed);
        seek(&mut world, Start::Earliest);
        assert_eq!(world.next_number(), Ok(Some(0)));
        assert_eq!(transact(&mut world, 2), Err(Error::BufferFull));
        world.run_ms(500);
        assert_eq!(world.read(), [1, 2]);
    }
}

#[test]
fn unassigning_a_partition_aborts_only_if_its_records_may_be_input() {
    for (start, is_open, is_committed) in [
        (Start::Earliest, false, true),
        (Start::Earliest, true, false),
        (Start::Committed, false, false),
    ] {
        let mut world = World::new(transactional(in_group()));
        append(&mut world, 0, 0..3);
        world.session.consumer().assign(world.topic.partition(0), start).unwrap();
        world.run_ms(200);
        assert_eq!(if is_open { copy(&mut world) } else { world.read() }, [0, 1, 2]);
        world.session.consumer().unassign(world.topic.partition(0)).unwrap();
        if !is_open {
            begin(&mut world);
        }
        send_offsets(&mut world);
        assert_eq!(commits(&mut world), is_committed);
    }
}

#[test]
fn a_successor_has_the_instance_id_of_its_predecessor_but_its_own_member_id() {
    let [first, successor, other] = [(1, "a"), (2, "a"), (3, "b")].map(|(seed, id)| {
        let (mut world, mut options) = (World::unconnected(options()), in_group());
        options.transactional_id = Some(id.into());
        world.session = Session::new(options, seed).unwrap();
        world.topic = world.session.topic("t").unwrap();
        world.session.consumer().subscribe(&[world.topic]).unwrap();
        world.run_ms(200);
        world.brokers.coordinators
    });
    assert_ne!(first.member_ids, successor.member_ids);
    assert!(first.instances == successor.instances && first.instances != other.instances);
}

#[test]
fn a_fenced_member_leaves_and_no_longer_uses_the_instance_id() {
    let mut world = copier();
    world.brokers.coordinators.producer_epoch += 5;
    world.run_ms(100);
    assert!(matches!(world.news()[..], [Event::ProducerFailed { .. }, Event::Lost { .. }]));
    assert_eq!(std::mem::take(&mut world.brokers.coordinators.instances).pop().unwrap().1, -1);
    world.session.consumer().subscribe(&[world.topic]).unwrap();
    world.run_ms(200);
    assert!(matches!(world.news()[..], [Event::Assigned { .. }]));
    assert_eq!(world.brokers.coordinators.instances, []);
}
