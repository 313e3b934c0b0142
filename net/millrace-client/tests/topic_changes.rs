//! Topics that are deleted, created again or grow, and metadata that contradicts the cache.

use millrace_client::{Error, Event, OffsetReset, Start};
use protocol::{ApiKey, ErrorCode, Uuid};

use crate::consuming::{append, reader, stop_cause};
use crate::exactly_once::{begin, commits, copier, member, send_offsets};
use crate::groups::{commit_results, in_group};
use crate::mock::{Fault, World, options};
use crate::producing::{outcomes, warm};

/// The new topic has the records 20 to 25.
fn recreate(world: &mut World) {
    (world.brokers.topic_id, world.brokers.topic_error) = (Uuid::from_u128(2), None);
    world.brokers.logs[0].batches.clear();
    world.brokers.coordinators.committed.clear();
    append(world, 0, 20..26);
}

fn delete(world: &mut World) {
    world.brokers.topic_id = Uuid::from_u128(9);
    world.brokers.topic_error = Some(ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn a_deleted_topic_is_reported_once_and_so_is_its_successor() {
    let mut world = reader(options());
    delete(&mut world);
    world.run_ms(20_000);
    assert!(!world.session.consumer().is_ready());
    assert!(matches!(world.events()[..], [Event::TopicUnavailable { .. }]));
    assert_eq!(world.try_send(0, 0).unwrap_err().code().unwrap().number(), 3);
    recreate(&mut world);
    world.run_ms(2000);
    assert!(matches!(
        world.events()[..],
        [Event::TopicRecreated { .. }, Event::PositionReset { .. }]
    ));
    assert!(world.session.consumer().is_ready());
}

#[test]
fn a_topic_that_returns_with_its_id_keeps_its_positions() {
    for (absence_ms, event_count) in [(500, 0), (10_000, 1)] {
        let mut world = reader(options());
        let id = world.brokers.topic_id;
        delete(&mut world);
        world.run_ms(absence_ms);
        (world.brokers.topic_id, world.brokers.topic_error) = (id, None);
        append(&mut world, 0, 0..2);
        world.run_ms(5000);
        assert_eq!((world.read(), world.events().len()), (vec![0, 1], event_count));
    }
}

#[test]
fn records_for_a_deleted_topic_do_not_hold_the_send_buffer_until_their_timeout() {
    let mut world = warm(options());
    delete(&mut world);
    world.brokers.logs[0].leader = -1;
    world.send(0, 1..2);
    world.run_ms(5000);
    assert_eq!(outcomes(&mut world), "?");
}

#[test]
fn a_commit_does_not_store_an_offset_in_the_successor_of_its_topic() {
    for commits_by_id in [true, false] {
        let mut world = World::unconnected(in_group());
        world.brokers.commits_by_id = commits_by_id;
        append(&mut world, 0, 0..3);
        world.session.consumer().assign(world.topic.partition(0), Start::Committed).unwrap();
        world.run_ms(500);
        assert_eq!(world.read(), [0, 1, 2]);
        world.session.consumer().commit().unwrap();
        // By name, only a retry can know of the successor.
        for _ in (0..5).filter(|_| !commits_by_id) {
            world.fault(ApiKey::OffsetCommit, Fault::Reject(ErrorCode::CoordinatorLoadInProgress));
        }
        recreate(&mut world);
        world.run_ms(500);
        assert_eq!(commit_results(&mut world), [false]);
        assert!(world.brokers.coordinators.committed.is_empty());
    }
}

#[test]
fn a_commit_to_an_unknown_topic_fails_at_once_and_holds_up_no_other() {
    let mut world = member(in_group());
    world.fault(ApiKey::OffsetCommit, Fault::Reject(ErrorCode::UnknownTopicOrPartition));
    for is_stored in [false, true] {
        world.session.consumer().commit().unwrap();
        world.run_ms(0);
        assert_eq!(commit_results(&mut world), [is_stored]);
    }
}

#[test]
fn a_transaction_aborts_if_its_input_topic_was_created_again() {
    for unnoticed_ms in [None, Some(500)] {
        let mut world = copier();
        world.run_ms(100);
        recreate(&mut world);
        unnoticed_ms.into_iter().for_each(|ms| world.run_ms(ms));
        send_offsets(&mut world);
        assert!(!commits(&mut world));
        assert!(world.brokers.coordinators.committed.is_empty());
    }
}

#[test]
fn a_deleted_topic_aborts_only_the_transaction_that_read_from_it() {
    let mut world = copier();
    world.run_ms(100);
    delete(&mut world);
    send_offsets(&mut world);
    assert!(!commits(&mut world));
    begin(&mut world);
    send_offsets(&mut world);
    assert!(commits(&mut world));
}

#[test]
fn a_member_reads_the_successor_of_its_topic_only_once_that_is_assigned() {
    let mut world = member(in_group());
    world.read();
    recreate(&mut world);
    world.brokers.coordinators.committed.insert(0, 5);
    world.run_ms(100);
    assert!(matches!(world.events()[..], [.., Event::Revoked { .. }]));
    world.session.consumer().commit().unwrap();
    world.run_ms(2000);
    assert_eq!(world.read(), [25]);
}

#[test]
fn without_a_reset_the_successor_of_a_topic_is_read_and_committed_only_after_a_seek() {
    let mut options = in_group();
    options.offset_reset = OffsetReset::Fail;
    let mut world = reader(options);
    let partition = world.topic.partition(0);
    recreate(&mut world);
    for _ in 0..2 {
        world.run_ms(500);
        assert_eq!(stop_cause(&mut world).code().unwrap().name(), Some("INCONSISTENT_TOPIC_ID"));
        world.session.consumer().commit().unwrap();
        world.session.consumer().resume(partition).unwrap();
    }
    world.session.consumer().seek(partition, Start::Offset(5)).unwrap();
    world.run_ms(500);
    assert_eq!((world.read(), world.brokers.coordinators.committed.len()), (vec![25], 0));
}

#[test]
fn a_send_to_a_partition_that_is_not_known_refreshes_the_metadata() {
    let mut world = warm(options());
    world.run_ms(5000);
    world.brokers.logs.push(Default::default());
    assert!(matches!(world.try_send(2, 0), Err(Error::Invalid { .. })));
    world.run_ms(0);
    assert_eq!(world.try_send(2, 0), Ok(()));
}

#[test]
fn a_lower_epoch_and_fewer_partitions_are_accepted_once_all_brokers_keep_reporting_them() {
    let mut world = warm(options());
    world.brokers.logs[0].elect(2);
    world.send(0, 1..2);
    world.brokers.logs.pop();
    (world.brokers.logs[0].leader, world.brokers.logs[0].epoch) = (1, 0);
    world.send(0, 2..3);
    world.run_ms(5000);
    assert_eq!(outcomes(&mut world), "WW");
    assert_eq!(world.session.cluster().partition_count(world.topic), Ok(1));
}
