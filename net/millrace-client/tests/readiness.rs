//! When the producer and the consumer report that they are ready.

use std::time::Duration;

use millrace_client::Start;
use protocol::{ApiKey, ErrorCode};

use crate::consuming::append;
use crate::groups::in_group;
use crate::mock::{Fault, World, options};
use crate::producing::outcomes;

/// Returns at the first millisecond at which both are ready, with each request taking one.
fn run_until_ready(world: &mut World) {
    world.latency = Duration::from_millis(1);
    for _ in 0..500 {
        if is_ready(world) {
            world.latency = Duration::ZERO;
            return;
        }
        world.run_ms(1);
    }
    panic!("not ready");
}

fn is_ready(world: &mut World) -> bool {
    let (producer, consumer) = world.session.split(0);
    producer.is_ready() && consumer.is_ready()
}

#[test]
fn a_ready_producer_needs_only_a_produce_request_for_a_record() {
    for transactional_id in [None, Some("id".to_owned())] {
        let mut options = options();
        options.transactional_id.clone_from(&transactional_id);
        let mut world = World::unconnected(options);
        world.brokers.coordinators.is_v2 = true;
        world.fault(ApiKey::InitProducerId, Fault::Reject(ErrorCode::CoordinatorLoadInProgress));
        world.session.producer(0).warm_up(world.topic).unwrap();
        run_until_ready(&mut world);
        if transactional_id.is_some() {
            world.session.producer(0).begin_transaction().unwrap();
        }
        world.requests.clear();
        (0..2).for_each(|partition| world.send(partition, 0..1));
        assert_eq!(world.requests, [(0, ApiKey::Produce), (1, ApiKey::Produce)]);
        assert_eq!(outcomes(&mut world), "WW");
    }
}

#[test]
fn an_idle_client_becomes_ready_when_a_missing_or_silent_leader_is_replaced() {
    for (leader, is_producer) in [(-1, true), (2, true), (-1, false), (2, false)] {
        let mut world = World::unconnected(options());
        world.brokers.logs[1].leader = leader;
        world.silent.insert(2);
        let partition = world.topic.partition(1);
        let (mut producer, mut consumer) = world.session.split(0);
        if is_producer {
            producer.warm_up(partition.topic).unwrap();
        } else {
            consumer.assign(partition, Start::Earliest).unwrap();
            consumer.pause(partition).unwrap();
        }
        world.run_ms(1000);
        assert!(!is_ready(&mut world));
        world.brokers.logs[1].elect(0);
        run_until_ready(&mut world);
        assert_eq!(world.count(ApiKey::Fetch), 0);
    }
}

#[test]
fn a_ready_consumer_misses_no_record_after_the_end() {
    let mut world = World::unconnected(options());
    append(&mut world, 1, 0..3);
    world.fault(ApiKey::ListOffsets, Fault::Reject(ErrorCode::OffsetNotAvailable));
    world.session.consumer().assign(world.topic.partition(1), Start::Latest).unwrap();
    run_until_ready(&mut world);
    append(&mut world, 1, 3..5);
    world.run_ms(1);
    assert_eq!(world.read(), [3, 4]);
}

#[test]
fn a_member_is_ready_with_the_positions_of_its_partitions_and_during_a_revocation() {
    let mut world = World::unconnected(in_group());
    world.brokers.coordinators.assignment = vec![0, 1];
    world.session.consumer().subscribe(&[world.topic]).unwrap();
    run_until_ready(&mut world);
    let positions = [0, 1].map(|it| world.session.consumer().position(world.topic.partition(it)));
    assert_eq!(positions, [Some(0); 2]);
    world.brokers.coordinators.assignment = vec![1];
    world.run_ms(5000);
    assert!(is_ready(&mut world));
}
