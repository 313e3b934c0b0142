//! A backlog in either direction is spread over many polls.

use millrace_client::{Action, Compression, Options, ProducerRecord, Start};
use protocol::ApiKey;

use crate::consuming::append;
use crate::mock::{Fault, World, options};
use crate::producing::{outcomes, warm};

#[test]
fn a_response_with_many_batches_takes_many_turns() {
    let mut world = World::new(options());
    (0..5000).for_each(|number| append(&mut world, 0, number..number + 1));
    world.session.consumer().assign(world.topic.partition(0), Start::Offset(0)).unwrap();
    while world.count(ApiKey::Fetch) == 0 {
        assert!(world.turn());
    }
    assert!((0..10).all(|_| world.turn() && world.count(ApiKey::Fetch) == 1));
    world.run_ms(0);
    assert_eq!((world.read(), world.count(ApiKey::Fetch)), (Vec::from_iter(0..5000), 2));
}

#[test]
fn unread_responses_of_all_sizes_keep_their_bytes_and_reuse_their_buffers() {
    let mut world = crate::consuming::reader(options());
    let mut round = || {
        let sizes = [1, 6000, 3000, 3000, 2, 9000, 1];
        for size in sizes {
            allocation_counter::opt_out(|| append(&mut world, 0, size..2 * size));
            world.run_ms(0);
        }
        let read = std::iter::from_fn(|| world.next_number().unwrap());
        assert!(read.eq(sizes.into_iter().flat_map(|size| size..2 * size)));
    };
    (0..4).for_each(|_| round());
    assert_eq!(allocation_counter::measure(round).count_total, 0);
}

/// Queues three large batches for each partition.
fn send_large(world: &mut World) {
    for partition in [0, 0, 0, 1, 1, 1] {
        let record = ProducerRecord::to(world.topic).partition(partition);
        world.session.producer(0).send(record.value(&vec![0; 200_000])).unwrap();
    }
}

/// The broker of each Produce request, by turn, until nothing more happens.
fn produce_turns(world: &mut World) -> Vec<Vec<i32>> {
    let mut turns = Vec::new();
    world.requests.clear();
    while world.turn() {
        let requests = world.requests.drain(..).filter(|it| it.1 == ApiKey::Produce);
        turns.push(Vec::from_iter(requests.map(|it| it.0)));
    }
    turns.retain(|brokers| !brokers.is_empty());
    turns
}

fn warm_for_both(options: Options) -> World {
    let mut world = warm(options);
    world.send(1, 0..1);
    world
}

#[test]
fn partitions_take_turns_with_a_burst_and_with_its_retries() {
    let mut world = warm_for_both(options());
    world.silent.extend([0, 1]);
    send_large(&mut world);
    assert_eq!(produce_turns(&mut world), [[0], [1], [0], [1], [0], [1]]);

    (0..2).for_each(|_| world.fault(ApiKey::Produce, Fault::Drop));
    world.silent.clear();
    world.run_ms(0);
    world.now += options().retry_backoff;
    assert_eq!(produce_turns(&mut world), [[0], [1], [0], [1], [0], [1]]);
    assert_eq!(outcomes(&mut world), "W".repeat(7));
}

#[test]
fn small_batches_leave_together_unless_they_take_long_to_compress() {
    for (compression, turn_count) in [(Compression::None, 1), (Compression::Gzip, 2)] {
        let mut options = options();
        options.compression = compression;
        let mut world = warm_for_both(options);
        for partition in [0, 1] {
            let record = ProducerRecord::to(world.topic).partition(partition);
            world.session.producer(0).send(record.value(&[0; 10_000])).unwrap();
        }
        assert_eq!(produce_turns(&mut world).len(), turn_count);
    }
}

#[test]
fn a_request_is_not_late_while_it_is_being_written_and_the_next_is_encoded_after_it() {
    let mut world = warm_for_both(options());
    let before = world.session.statistics().requests;
    for _ in 0..2 {
        let record = ProducerRecord::to(world.topic).partition(0);
        world.session.producer(0).send(record.value(&vec![0; 200_000])).unwrap();
    }
    let mut io = world.session.io(world.now);
    io.advance();
    let Some(Action::Write(connection)) = io.next_action() else { panic!("nothing to write") };
    for _ in 0..100 {
        world.now += options().suspect_after / 2;
        let mut io = world.session.io(world.now);
        io.wrote(connection, 1000);
        io.advance();
    }
    assert_eq!(world.session.statistics().requests, before + 1);
    let mut io = world.session.io(world.now);
    io.wrote(connection, io.output(connection).len());
    assert_eq!(io.deadline(), world.now);
    io.advance();
    assert!(io.output(connection).len() > 200_000);
}

#[test]
fn a_partly_written_request_stays_in_its_place() {
    let mut world = warm_for_both(options());
    send_large(&mut world);
    let mut io = world.session.io(world.now);
    io.advance();
    let Some(Action::Write(connection)) = io.next_action() else { panic!("nothing to write") };
    let end = io.output(connection).as_ptr_range().end;
    for _ in 0..20 {
        io.wrote(connection, 10_000);
        io.advance();
        assert_eq!(io.output(connection).as_ptr_range().end, end);
    }
}
