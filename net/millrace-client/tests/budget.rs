//! A backlog in either direction is spread over many polls.

use millrace_client::{ProducerRecord, Start};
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

#[test]
fn new_records_leave_at_once_and_partitions_with_a_backlog_take_turns() {
    let mut world = warm(options());
    world.send(1, 0..1);
    world.requests.clear();
    world.silent.extend([0, 1]);
    send_large(&mut world);
    world.turn();
    assert_eq!(world.count(ApiKey::Produce), 6);

    (0..2).for_each(|_| world.fault(ApiKey::Produce, Fault::Drop));
    world.silent.clear();
    world.run_ms(0);
    world.now += options().retry_backoff;
    world.requests.clear();
    let mut brokers = Vec::new();
    while world.turn() {
        assert!(world.count(ApiKey::Produce) <= 1);
        brokers
            .extend(world.requests.drain(..).filter(|it| it.1 == ApiKey::Produce).map(|it| it.0));
    }
    assert_eq!((brokers, outcomes(&mut world)), (vec![0, 1, 0, 1, 0, 1], "W".repeat(7)));
}
