//! The consumer with assigned partitions.

use std::ops::Range;

use millrace_client::{Error, Event, Isolation, OffsetReset, Options, Start};
use protocol::{ApiKey, ErrorCode, Uuid};
use record::Codec;

use crate::mock::{Fault, World, batch, options};

pub fn append(world: &mut World, partition: usize, numbers: Range<u64>) {
    world.brokers.logs[partition].push(batch(numbers, Codec::None));
}

fn assign(world: &mut World, partition: i32, start: Start) {
    world.session.consumer().assign(world.topic.partition(partition), start).unwrap();
    world.run_ms(0);
}

/// Reads partition 0 from its start.
pub fn reader(options: Options) -> World {
    let mut world = World::new(options);
    assign(&mut world, 0, Start::Earliest);
    world
}

pub fn stop_cause(world: &mut World) -> Error {
    match world.next_number() {
        Err(Error::Stopped { cause, .. }) => Error::clone(&cause),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_next_fetch_waits_before_the_records_are_read_and_holds_up_no_produce() {
    let mut world = reader(options());
    world.send(0, 0..3);
    assert_eq!(world.deliveries().len(), 3);
    assert_eq!(world.count(ApiKey::Fetch), 4);
    assert_eq!(world.read(), [0, 1, 2]);
}

#[test]
fn reading_starts_inside_a_batch_of_any_codec_however_the_bytes_arrive() {
    for codec in Codec::ALL {
        let mut world = World::new(options());
        world.read_bytes_max = 3;
        world.brokers.logs[0].push(batch(0..10, codec));
        assign(&mut world, 0, Start::Offset(7));
        assert_eq!(world.read(), [7, 8, 9]);
        assert_eq!(world.session.consumer().position(world.topic.partition(0)), Some(10));
    }
}

#[test]
fn a_seek_discards_fetched_records_and_does_not_wait_for_the_pending_fetch() {
    let mut world = reader(options());
    append(&mut world, 0, 0..5);
    world.run_ms(0);
    assert_eq!(world.next_number(), Ok(Some(0)));
    assign(&mut world, 0, Start::Offset(3));
    assert_eq!(world.read(), [3, 4]);
    // Both connections have a fetch that returns this record.
    append(&mut world, 0, 5..6);
    world.run_ms(0);
    assert_eq!(world.read(), [5]);
}

#[test]
fn a_paused_partition_resumes_at_its_position() {
    let mut world = reader(options());
    append(&mut world, 0, 0..3);
    world.run_ms(0);
    assert_eq!(world.next_number(), Ok(Some(0)));
    world.session.consumer().pause(world.topic.partition(0)).unwrap();
    world.run_ms(500);
    assert_eq!(world.next_number(), Ok(None));
    world.session.consumer().resume(world.topic.partition(0)).unwrap();
    world.run_ms(0);
    assert_eq!(world.read(), [1, 2]);
}

#[test]
fn a_full_buffer_stops_fetching_and_partitions_take_turns() {
    let mut options = options();
    (options.receive_buffer_bytes, options.fetch_bytes_max) = (1, 1);
    let mut world = World::new(options);
    world.brokers.logs[1].elect(0);
    world.run_ms(60_000);
    for number in 0..6 {
        append(&mut world, number as usize % 2, number..number + 1);
    }
    for partition in 0..2 {
        world
            .session
            .consumer()
            .assign(world.topic.partition(partition), Start::Offset(0))
            .unwrap();
    }
    for number in 0..6 {
        world.run_ms(1000);
        assert_eq!((world.read(), world.count(ApiKey::Fetch)), (vec![number], number as usize + 1));
    }
}

#[test]
fn a_silent_leader_is_left_after_the_fetch_wait_and_the_set_time() {
    let mut world = reader(options());
    world.silent.insert(0);
    world.brokers.logs[0].elect(1);
    append(&mut world, 0, 0..2);
    world.run_ms(225);
    assert_eq!(world.read(), [0, 1]);
    world.brokers.logs[0].elect(0);
    world.silent.clear();
    world.run_ms(500);
    assert_eq!(world.next_number(), Ok(None));
}

fn with_reset(offset_reset: OffsetReset) -> World {
    let mut options = options();
    options.offset_reset = offset_reset;
    let mut world = reader(options);
    append(&mut world, 0, 0..2);
    append(&mut world, 0, 2..4);
    world.run_ms(0);
    world
}

#[test]
fn deleted_offsets_reset_the_position_after_the_fetched_records() {
    use OffsetReset::{Earliest, Fail, Latest};
    for (policy, after) in [(Earliest, Some(vec![10])), (Latest, Some(vec![])), (Fail, None)] {
        let mut world = with_reset(policy);
        (world.brokers.logs[0].start_offset, world.brokers.logs[0].batches) = (10, Vec::new());
        append(&mut world, 0, 10..11);
        world.run_ms(100);
        assert_eq!([(); 4].map(|()| world.next_number().unwrap().unwrap()), [0, 1, 2, 3]);
        let Some(after) = after else {
            assert_eq!(stop_cause(&mut world).code().unwrap().number(), 1);
            continue;
        };
        assert_eq!(world.read(), after);
        assert!(matches!(world.events()[..], [Event::PositionReset { .. }]));
    }
}

/// The new leader has other records from offset 2.
fn truncate(world: &mut World) {
    world.silent.insert(0);
    world.brokers.logs[0].batches.pop();
    world.brokers.logs[0].elect(1);
    append(world, 0, 20..25);
    world.run_ms(500);
}

#[test]
fn a_truncation_of_records_that_were_read_is_reported() {
    let mut world = with_reset(OffsetReset::Fail);
    assert_eq!(world.read(), [0, 1, 2, 3]);
    truncate(&mut world);
    assert!(matches!(stop_cause(&mut world), Error::Truncated { end_offset: 2, .. }));

    let mut world = with_reset(OffsetReset::Latest);
    assert_eq!(world.read(), [0, 1, 2, 3]);
    truncate(&mut world);
    assert_eq!(world.read(), [20, 21, 22, 23, 24]);
    assert!(matches!(world.news()[..], [Event::PositionReset { .. }]));
}

#[test]
fn truncated_records_that_were_only_fetched_are_never_read() {
    let mut world = with_reset(OffsetReset::Fail);
    assert_eq!(world.next_number(), Ok(Some(0)));
    truncate(&mut world);
    assert_eq!((world.read(), world.news()), (vec![1, 20, 21, 22, 23, 24], vec![]));
}

#[test]
fn a_topic_that_was_created_again_is_not_read_from_the_old_offset() {
    let mut world = with_reset(OffsetReset::Earliest);
    assert_eq!(world.read().len(), 4);
    (world.brokers.topic_id, world.brokers.logs[0].batches) = (Uuid::from_u128(2), Vec::new());
    append(&mut world, 0, 20..26);
    world.run_ms(500);
    assert_eq!(world.read(), Vec::from_iter(20..26));
}

#[test]
fn a_denied_partition_stops_alone_until_it_is_resumed() {
    let mut world = World::new(options());
    append(&mut world, 0, 0..1);
    append(&mut world, 1, 1..2);
    world.fault(ApiKey::Fetch, Fault::Reject(ErrorCode::TopicAuthorizationFailed));
    assign(&mut world, 0, Start::Earliest);
    assign(&mut world, 1, Start::Earliest);
    assert_eq!(stop_cause(&mut world).code().unwrap().name(), Some("TOPIC_AUTHORIZATION_FAILED"));
    world.run_ms(500);
    assert_eq!(world.read(), [1]);
    world.session.consumer().resume(world.topic.partition(0)).unwrap();
    world.run_ms(0);
    assert_eq!(world.read(), [0]);
}

#[test]
fn aborted_records_are_read_only_without_isolation() {
    use Isolation::{ReadCommitted, ReadUncommitted};
    for (isolation, expected) in [(ReadCommitted, &[0, 2][..]), (ReadUncommitted, &[0, 1, 2])] {
        let mut options = options();
        (options.isolation, options.transactional_id) = (isolation, Some("id".into()));
        let mut world = World::new(options);
        for number in 0..3 {
            world.session.producer(0).begin_transaction().unwrap();
            world.send(0, number..number + 1);
            world.run_ms(100);
            let mut producer = world.session.producer(0);
            let ended = if number == 1 {
                producer.abort_transaction()
            } else {
                producer.commit_transaction()
            };
            ended.unwrap();
            world.run_ms(100);
        }
        assign(&mut world, 0, Start::Earliest);
        assert_eq!(world.read(), expected);
        assert_eq!(world.session.consumer().position(world.topic.partition(0)), Some(6));
    }
}

#[test]
fn a_stale_broker_that_names_a_deleted_topic_does_not_hide_its_successor_for_good() {
    let mut world = with_reset(OffsetReset::Earliest);
    let current = std::mem::replace(&mut world.brokers.topic_id, Uuid::from_u128(2));
    world.run_ms(500);
    world.brokers.topic_id = current;
    world.read();
    append(&mut world, 0, 20..21);
    world.run_ms(15_000);
    assert_eq!(world.read().last(), Some(&20));
}

#[test]
fn a_pause_does_not_bring_back_the_offset_of_a_deleted_topic() {
    let mut world = with_reset(OffsetReset::Earliest);
    assert_eq!(world.read().len(), 4);
    (world.brokers.topic_id, world.brokers.logs[0].batches) = (Uuid::from_u128(2), Vec::new());
    append(&mut world, 0, 20..26);
    for expected in [20..26, 26..26] {
        world.run_ms(500);
        world.session.consumer().pause(world.topic.partition(0)).unwrap();
        world.session.consumer().resume(world.topic.partition(0)).unwrap();
        world.run_ms(500);
        assert_eq!(world.read(), Vec::from_iter(expected));
    }
}

#[test]
fn the_lag_counts_the_unread_offsets_that_the_isolation_allows() {
    for (isolation, lag) in [(Isolation::ReadUncommitted, 3), (Isolation::ReadCommitted, 2)] {
        let mut options = crate::exactly_once::transactional(options());
        options.isolation = isolation;
        let mut world = reader(options);
        let partition = world.topic.partition(0);
        assert_eq!(world.session.consumer().lag(partition), None);
        append(&mut world, 0, 0..3);
        crate::exactly_once::begin(&mut world);
        world.send(0, 3..4);
        world.run_ms(500);
        world.next_number().unwrap();
        let consumer = world.session.consumer();
        assert_eq!(
            (consumer.high_watermark(partition), consumer.lag(partition)),
            (Some(4), Some(lag))
        );
    }
}

#[test]
fn paused_partitions_keep_their_records_and_leave_room_for_the_others() {
    let mut options = options();
    options.receive_buffer_bytes = 1;
    let mut world = World::new(options);
    for partition in 0..2 {
        append(&mut world, partition, 0..1000);
        assign(&mut world, partition as i32, Start::Earliest);
        world.run_ms(200);
        assert_eq!(world.next_number(), Ok(Some(0)));
        world.session.consumer().pause(world.topic.partition(partition as i32)).unwrap();
        assert_eq!(world.next_number(), Ok(None));
    }
    world.silent.extend(0..3);
    for number in 1..1000 {
        for partition in [0, 1].map(|it| world.topic.partition(it)) {
            world.session.consumer().resume(partition).unwrap();
            assert_eq!(world.next_number(), Ok(Some(number)));
            world.session.consumer().pause(partition).unwrap();
        }
    }
}

#[test]
fn paused_partitions_keep_a_bounded_amount_and_fetch_the_rest_again() {
    let mut options = options();
    (options.receive_buffer_bytes, options.fetch_bytes_max) = (1, 1000);
    let mut world = World::new(options);
    let partitions = [0, 1].map(|it| world.topic.partition(it));
    for partition in partitions {
        append(&mut world, partition.partition as usize, 0..3000);
        assign(&mut world, partition.partition, Start::Earliest);
        world.run_ms(200);
        assert_eq!(world.next_number(), Ok(Some(0)));
        world.session.consumer().pause(partition).unwrap();
        assert_eq!(world.next_number(), Ok(None));
    }
    world.run_ms(1000);
    partitions.iter().for_each(|it| world.session.consumer().resume(*it).unwrap());
    let mut numbers = world.read();
    assert!(numbers.len() < 3000);
    for _ in partitions {
        world.run_ms(1000);
        numbers.extend(world.read());
    }
    assert!(numbers.into_iter().eq((1..3000).chain(1..3000)));
}
