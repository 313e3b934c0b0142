//! Records that are taken outside of a transaction: replayed, or read ahead for the next one.

use millrace_client::{Error, Event, Start};

use crate::consuming::{append, reader};
use crate::exactly_once::{abort, begin, commits, member, send_offsets, transact, transactional};
use crate::groups::in_group;
use crate::mock::World;

pub fn seek(world: &mut World, start: Start) {
    world.session.consumer().seek(world.topic.partition(0), start).unwrap();
    world.run_ms(1000);
}

fn take(world: &mut World, numbers: std::ops::Range<u64>) {
    numbers.for_each(|number| assert_eq!(world.next_number(), Ok(Some(number))));
}

/// Has fetched records 0 to 5 from a start that it chose itself.
fn replayer() -> World {
    let mut world = reader(transactional(in_group()));
    append(&mut world, 0, 0..6);
    world.run_ms(500);
    world
}

fn first_after_failing_at(world: &mut World, offset: i64) -> u64 {
    assert_eq!(transact(world, offset), Err(Error::BufferFull));
    world.run_ms(1000);
    world.read()[0]
}

#[test]
fn input_that_was_committed_during_a_read_ahead_is_not_repeated_after_a_replay() {
    for is_plain_commit in [false, true] {
        let mut world = replayer();
        if is_plain_commit {
            begin(&mut world);
            take(&mut world, 0..3);
            assert!(commits(&mut world));
            world.session.consumer().commit_offset(world.topic.partition(0), 2).unwrap();
        } else {
            assert_eq!(transact(&mut world, 9), Ok(2));
            take(&mut world, 2..3);
        }
        world.run_ms(500);
        seek(&mut world, Start::Offset(0));
        take(&mut world, 0..2);
        assert_eq!(first_after_failing_at(&mut world, 2), 2);
    }
}

#[test]
fn an_abort_of_transact_repeats_what_a_live_partition_has_read_ahead() {
    let mut world = member(transactional(in_group()));
    take(&mut world, 0..1);
    assert_eq!(first_after_failing_at(&mut world, 1), 0);

    let mut world = replayer();
    assert_eq!(transact(&mut world, 9), Ok(2));
    world.run_ms(500);
    take(&mut world, 2..3);
    assert_eq!(first_after_failing_at(&mut world, 3), 2);
}

#[test]
fn transact_aborts_if_a_partition_was_lost_after_a_read_ahead_but_not_after_a_replay() {
    for is_replay in [false, true] {
        let mut world = member(transactional(in_group()));
        if is_replay {
            seek(&mut world, Start::Earliest);
        }
        take(&mut world, 0..1);
        world.brokers.coordinators.owned = None;
        world.brokers.coordinators.committed.insert(0, 0);
        world.run_ms(2500);
        assert_eq!(transact(&mut world, 9), Ok(2));
        world.run_ms(500);
        assert_eq!(world.events().contains(&Event::TransactionCommitted), is_replay);
    }
}

#[test]
fn a_partition_stays_a_reference_through_an_abort_but_not_once_it_was_input() {
    for is_input in [false, true] {
        let mut world = replayer();
        if is_input {
            assert_eq!(transact(&mut world, 9), Ok(2));
        } else {
            take(&mut world, 0..2);
            begin(&mut world);
            abort(&mut world);
        }
        world.run_ms(1000);
        world.events();
        assert_eq!(world.read().last(), Some(&5));
        world.session.consumer().unassign(world.topic.partition(0)).unwrap();
        begin(&mut world);
        send_offsets(&mut world);
        assert_eq!(commits(&mut world), !is_input);
    }
}
