//! Nothing waits for a dead connection, a lost coordinator or an earlier fetch.

use std::time::Duration;

use millrace_client::{Event, Start};
use protocol::ApiKey;

use crate::consuming::{append, reader};
use crate::exactly_once::member;
use crate::groups::{commit_results, in_group};
use crate::mock::{World, options};
use crate::producing::{assert_written_in_order, outcomes, warm};

#[test]
fn a_silent_connection_to_a_broker_that_responds_is_replaced() {
    let mut world = warm(options());
    world.blocked = Some(ApiKey::Produce);
    world.send(0, 1..4);
    world.blocked = None;
    world.run_ms(1000);
    assert_written_in_order(&mut world, 4);
}

#[test]
fn a_connection_that_falls_silent_during_its_handshake_is_replaced() {
    let mut world = World::new(options());
    world.session.consumer().assign(world.topic.partition(0), Start::Offset(0)).unwrap();
    world.run_ms(100);
    world.blocked = Some(ApiKey::ApiVersions);
    world.send(0, 0..1);
    world.blocked = None;
    world.run_ms(1500);
    assert_eq!(outcomes(&mut world), "W");
}

#[test]
fn records_and_commits_continue_after_all_connections_fall_silent() {
    let mut world = member(in_group());
    world.send(0, 3..4);
    world.run_ms(100);
    world.forget_connections();
    world.send(0, 4..5);
    world.session.consumer().commit().unwrap();
    world.run_ms(2000);
    assert_eq!((world.read(), commit_results(&mut world)), (vec![0, 1, 2, 3, 4], vec![true]));
}

#[test]
fn each_replacement_of_a_connection_gets_twice_the_time() {
    let mut world = warm(options());
    world.blocked = Some(ApiKey::Produce);
    world.send(0, 1..2);
    world.run_ms(7500);
    assert_eq!(world.count(ApiKey::Produce), 4);
    let statistics = world.session.statistics();
    assert_eq!(
        (statistics.connections_replaced, statistics.connects),
        (3, world.connects.len() as u64)
    );
}

#[test]
fn a_member_without_heartbeats_loses_its_partitions_and_joins_again_later() {
    let mut world = member(in_group());
    world.blocked = Some(ApiKey::ConsumerGroupHeartbeat);
    world.run_ms(44_000);
    assert_eq!(world.news(), []);
    world.run_ms(1000);
    assert!(matches!(world.news()[..], [Event::Lost { .. }]));
    assert_eq!(world.next_number(), Ok(None));
    world.blocked = None;
    world.run_ms(15_000);
    assert!(matches!(world.news()[..], [Event::Assigned { .. }]));
}

#[test]
fn no_seek_waits_for_earlier_fetches_and_a_quiet_reader_returns_to_one_fetch() {
    let mut options = options();
    options.fetch_wait = Duration::from_secs(5);
    let mut world = reader(options);
    append(&mut world, 0, 0..1);
    for _ in 0..5 {
        world.session.consumer().seek(world.topic.partition(0), Start::Offset(0)).unwrap();
        world.run_ms(10);
        assert_eq!(world.read(), [0]);
    }
    world.run_ms(5100);
    world.requests.clear();
    world.run_ms(10_000);
    assert_eq!(world.count(ApiKey::Fetch), 2);
}

#[test]
fn the_connection_of_a_claim_is_replaced_only_after_the_timeout_of_that_claim() {
    let mut world = warm(options());
    world.brokers.grants_claims = true;
    let partition = world.topic.partition(0);
    world.session.producer(0).wait_for_claim(partition, Duration::from_secs(8)).unwrap();
    world.run_ms(100);
    assert_eq!(world.session.producer(0).claimed_offset(partition), Some(1));

    world.blocked = Some(ApiKey::ListOffsets);
    world.run_ms(7_000);
    assert_eq!(world.session.statistics().connections_replaced, 0);
    world.blocked = None;
    world.run_ms(3_000);
    assert_eq!(world.session.statistics().connections_replaced, 1);
}
