//! Records that are taken outside of a transaction: replayed, or read ahead for the next one.

use millrace_client::{Error, ErrorClass, Event, Start};
use protocol::ApiKey;

use crate::consuming::{append, reader, stop_cause};
use crate::exactly_once::{abort, begin, commits, member, send_offsets, transact, transactional};
use crate::groups::in_group;
use crate::mock::{Fault, World, options};

pub fn seek(world: &mut World, start: Start) {
    world.session.consumer().seek(world.topic.partition(0), start).unwrap();
    world.run_ms(1000);
}

pub fn end_replay(world: &mut World) -> Result<(), Error> {
    world.session.consumer().end_replay(world.topic.partition(0))
}

fn position(world: &mut World) -> Option<i64> {
    world.session.consumer().position(world.topic.partition(0))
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

/// Like [`replayer`], in a group that has committed records 0 to 3.
fn restarted() -> World {
    let mut world = replayer();
    world.brokers.coordinators.committed.insert(0, 4);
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

#[test]
fn a_job_that_starts_below_the_groups_offset_gets_its_aborted_input_again() {
    let mut world = restarted();
    for _ in 0..2 {
        take(&mut world, 0..2);
        begin(&mut world);
        world.send(1, 0..2);
        send_offsets(&mut world);
        world.session.producer(0).abort_transaction().unwrap();
        assert_eq!(position(&mut world), Some(0));
        world.run_ms(500);
    }

    take(&mut world, 0..2);
    begin(&mut world);
    send_offsets(&mut world);
    assert!(commits(&mut world));
    take(&mut world, 2..6);
    begin(&mut world);
    abort(&mut world);
    assert_eq!(world.read(), [2, 3, 4, 5]);
}

#[test]
fn an_abort_returns_to_the_end_of_a_replay_whatever_the_group_has() {
    for committed in [None, Some((0, 0)), Some((0, 2)), Some((0, 4))] {
        for replayed in [0, 2] {
            let mut world = replayer();
            world.brokers.coordinators.committed.extend(committed);
            take(&mut world, 0..replayed);
            end_replay(&mut world).unwrap();
            take(&mut world, replayed..4);
            begin(&mut world);
            take(&mut world, 4..5);
            abort(&mut world);
            assert_eq!(world.read(), Vec::from_iter(replayed..6));
            assert_eq!(world.count(ApiKey::OffsetFetch), 0);
        }
    }
}

/// Takes records and begins a transaction.
type Program = fn(&mut World);

/// Each with its first input if the records before were a replay.
const AMBIGUOUS: [(Program, u64); 5] = [
    (
        |world| {
            take(world, 0..2);
            begin(world);
            world.send(1, 0..2);
        },
        2,
    ),
    (
        |world| {
            take(world, 0..4);
            begin(world);
        },
        4,
    ),
    (
        |world| {
            take(world, 0..5);
            begin(world);
        },
        4,
    ),
    (
        |world| {
            take(world, 0..2);
            begin(world);
            take(world, 2..3);
        },
        2,
    ),
    (
        |world| {
            take(world, 0..1);
            seek(world, Start::Offset(2));
            begin(world);
        },
        2,
    ),
];

#[test]
fn an_abort_that_may_repeat_a_replay_stops_the_partition_until_either_advised_call() {
    for (program, first_input) in AMBIGUOUS {
        for is_replay in [false, true] {
            let mut world = restarted();
            program(&mut world);
            abort(&mut world);
            for _ in 0..2 {
                let cause = stop_cause(&mut world);
                assert!(cause.to_string().contains("call end_replay"), "{cause}");
                assert_eq!(cause.class(), ErrorClass::Hopeless);
                assert_eq!(position(&mut world), Some(0));
                world.session.consumer().resume(world.topic.partition(0)).unwrap();
                world.run_ms(500);
            }

            stop_cause(&mut world);
            if is_replay {
                end_replay(&mut world).unwrap();
                world.run_ms(500);
                assert_eq!(world.read(), Vec::from_iter(first_input..6));
            } else {
                seek(&mut world, Start::Offset(0));
                assert_eq!(world.read(), Vec::from_iter(0..6));
            }
        }
    }
}

#[test]
fn no_commit_moves_the_group_back_to_what_may_be_a_replay() {
    let mut world = restarted();
    take(&mut world, 0..5);
    begin(&mut world);
    abort(&mut world);

    world.session.consumer().commit().unwrap();
    begin(&mut world);
    send_offsets(&mut world);
    assert!(commits(&mut world));
    assert_eq!(world.brokers.coordinators.committed[&0], 4);
}

#[test]
fn ending_a_replay_does_not_drop_the_input_of_a_transaction() {
    let mut world = restarted();
    take(&mut world, 0..2);
    begin(&mut world);
    take(&mut world, 2..3);
    end_replay(&mut world).unwrap();
    abort(&mut world);

    take(&mut world, 2..4);
    begin(&mut world);
    send_offsets(&mut world);
    assert!(matches!(end_replay(&mut world), Err(Error::WrongState { .. })));
    abort(&mut world);
    assert_eq!(world.read(), [2, 3, 4, 5]);
}

#[test]
fn a_commit_does_not_cover_the_records_after_a_later_seek() {
    for begins_first in [false, true] {
        let mut world = replayer();
        begin(&mut world);
        take(&mut world, 0..4);
        send_offsets(&mut world);
        world.session.producer(0).commit_transaction().unwrap();
        seek(&mut world, Start::Offset(0));
        if begins_first {
            begin(&mut world);
        }
        take(&mut world, 0..2);
        if !begins_first {
            begin(&mut world);
            send_offsets(&mut world);
        }
        abort(&mut world);
        assert_eq!(world.read(), Vec::from_iter(0..6));
    }
}

#[test]
fn an_abort_does_not_undo_a_forward_seek_that_followed_the_offsets_of_a_commit() {
    for (read_ahead, first) in [(0, 4), (1, 2)] {
        let mut world = replayer();
        begin(&mut world);
        take(&mut world, 0..2);
        send_offsets(&mut world);
        take(&mut world, 2..2 + read_ahead);
        seek(&mut world, Start::Offset(4));
        take(&mut world, 4..5);
        assert!(commits(&mut world));

        begin(&mut world);
        abort(&mut world);
        assert_eq!(world.read(), Vec::from_iter(first..6));
    }
}

#[test]
fn a_replay_ends_after_an_abort_whether_or_not_the_group_has_responded() {
    // With its offsets, the transaction may have had record 4 as its input.
    let cases = [(None, false, 5), (Some((0, 4)), false, 5), (Some((0, 4)), true, 4)];
    for (committed, sends_offsets, first) in cases {
        for delay_ms in [None, Some(500)] {
            let mut world = replayer();
            world.brokers.coordinators.committed.extend(committed);
            take(&mut world, 0..5);
            begin(&mut world);
            if sends_offsets {
                send_offsets(&mut world);
            }
            world.session.producer(0).abort_transaction().unwrap();
            if let Some(delay_ms) = delay_ms {
                world.run_ms(delay_ms);
            }

            end_replay(&mut world).unwrap();
            world.run_ms(500);
            assert_eq!(world.read(), Vec::from_iter(first..6));
        }
    }
}

#[test]
fn ending_a_replay_does_not_resume_a_partition_that_the_application_has_paused() {
    for takes_error in [false, true] {
        let mut world = restarted();
        take(&mut world, 0..4);
        begin(&mut world);
        abort(&mut world);
        if takes_error {
            stop_cause(&mut world);
        }

        world.session.consumer().pause(world.topic.partition(0)).unwrap();
        end_replay(&mut world).unwrap();
        world.run_ms(500);
        assert_eq!(world.next_number(), Ok(None));

        world.session.consumer().resume(world.topic.partition(0)).unwrap();
        world.run_ms(500);
        assert_eq!(world.read(), [4, 5]);
    }
}

/// Has records 0 to 5 and no producer, and has looked up the group's offset if `knows_offset`.
fn job(committed: i64, knows_offset: bool) -> World {
    let mut world = reader(in_group());
    append(&mut world, 0, 0..6);
    world.brokers.coordinators.committed.insert(0, committed);
    if knows_offset {
        seek(&mut world, Start::Committed);
    }
    world
}

/// Returns a producer that has requested the commit of the job's offsets, and gets no response.
fn commit_in_doubt(job: &mut World) -> World {
    let mut writer = World::new(transactional(options()));
    begin(&mut writer);
    writer.session.producer(0).send_offsets(job.session.consumer().offsets().unwrap()).unwrap();
    writer.fault(ApiKey::EndTxn, Fault::Replace(Vec::new()));
    writer.session.producer(0).commit_transaction().unwrap();
    writer.run_ms(500);
    writer
}

/// Processes these records in a commit in doubt, after which the group has the offset `after`.
fn process_in_doubt(job: &mut World, input: std::ops::Range<u64>, after: i64) {
    seek(job, Start::Offset(input.start as i64));
    end_replay(job).unwrap();
    take(job, input);
    drop(commit_in_doubt(job));
    job.brokers.coordinators.committed.insert(0, after);
    job.run_ms(500);
}

#[test]
fn a_commit_in_doubt_stops_the_partition_if_the_group_may_have_had_its_offset_before() {
    for (end, knows_offset) in [(2, false), (2, true), (4, false), (4, true)] {
        let mut world = job(4, knows_offset);
        process_in_doubt(&mut world, 0..end, 4);
        for _ in 0..2 {
            let cause = stop_cause(&mut world);
            assert!(cause.to_string().contains("call seek"), "{cause}");
            assert_eq!(position(&mut world), Some(0));
            end_replay(&mut world).unwrap();
            world.run_ms(500);
        }

        seek(&mut world, Start::Offset(0));
        assert_eq!(world.read(), Vec::from_iter(0..6));
    }
}

#[test]
fn the_group_decides_a_commit_in_doubt_of_records_that_were_new_to_it() {
    // The transaction aborts, commits, or is followed by another client's.
    for (after, first) in [(1, 2), (4, 4), (3, 3), (5, 5)] {
        let mut world = job(1, true);
        process_in_doubt(&mut world, 2..4, after);
        assert_eq!(world.read(), Vec::from_iter(first..6));
    }
}

#[test]
fn a_commit_in_doubt_does_not_cover_the_records_after_a_later_seek() {
    let mut world = job(2, true);
    take(&mut world, 2..4);
    let writer = commit_in_doubt(&mut world);
    seek(&mut world, Start::Offset(0));
    take(&mut world, 0..1);
    drop(writer);

    world.brokers.coordinators.committed.insert(0, 4);
    world.run_ms(500);
    assert!(stop_cause(&mut world).to_string().contains("call end_replay"));
    assert_eq!(position(&mut world), Some(0));
}
