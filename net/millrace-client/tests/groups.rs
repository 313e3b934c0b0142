//! Membership in a group, and committed offsets.

use millrace_client::{Error, Event, OffsetReset, Options, Start};
use protocol::{ApiKey, ErrorCode};

use crate::consuming::{append, stop_cause};
use crate::mock::{Fault, World, options};

pub fn in_group() -> Options {
    let mut options = options();
    (options.group_id, options.offset_reset) = (Some("g".into()), OffsetReset::Earliest);
    options
}

/// Owns both partitions, and has read records 0 to 2 of the first.
fn member() -> World {
    let mut world = World::new(in_group());
    append(&mut world, 0, 0..3);
    world.brokers.coordinators.assignment = vec![0, 1];
    world.session.consumer().subscribe(&[world.topic]).unwrap();
    world.run_ms(100);
    let [Event::Assigned { partitions, .. }] = &world.events()[..] else { panic!("no event") };
    assert_eq!((partitions.len(), world.read()), (2, vec![0, 1, 2]));
    world
}

pub fn commit_results(world: &mut World) -> Vec<bool> {
    let results = world.events().into_iter().filter_map(|event| match event {
        Event::OffsetsCommitted { result, .. } => Some(result.is_ok()),
        _ => None,
    });
    results.collect()
}

#[test]
fn a_revoked_partition_is_released_only_after_its_event_and_the_commit() {
    let mut world = member();
    append(&mut world, 0, 3..5);
    world.brokers.coordinators.assignment = vec![1];
    world.run_ms(5000);
    assert_eq!((world.read(), &world.brokers.coordinators.owned), (vec![], &Some(vec![0, 1])));

    assert!(matches!(world.events()[..], [Event::Revoked { .. }]));
    world.session.consumer().commit().unwrap();
    world.fault(ApiKey::OffsetCommit, Fault::Reject(ErrorCode::CoordinatorLoadInProgress));
    world.run_ms(0);
    assert_eq!(world.brokers.coordinators.owned, Some(vec![0, 1]));
    world.run_ms(20);
    assert_eq!(world.brokers.coordinators.owned, Some(vec![1]));
    assert_eq!(world.brokers.coordinators.committed[&0], 3);
}

#[test]
fn a_removed_member_loses_its_partitions_and_rejoins_at_the_committed_offsets() {
    let mut world = member();
    world.session.consumer().commit_offset(world.topic.partition(0), 2).unwrap();
    world.run_ms(0);
    assert_eq!(commit_results(&mut world), [true]);
    world.brokers.coordinators.owned = None;
    world.session.consumer().commit().unwrap();
    world.run_ms(100);
    assert!(matches!(
        world.events()[..],
        [
            Event::OffsetsCommitted { result: Err(_), .. },
            Event::Lost { .. },
            Event::Assigned { .. }
        ]
    ));
    assert_eq!(world.read(), [2]);
}

#[test]
fn a_commit_with_a_stale_epoch_is_retried_with_the_new_one() {
    let mut world = member();
    world.brokers.coordinators.member_epoch += 1;
    world.session.consumer().commit().unwrap();
    world.run_ms(20);
    assert_eq!(commit_results(&mut world), [true]);
}

#[test]
fn commits_merge_and_follow_a_silent_coordinator_to_its_successor() {
    let mut world = member();
    world.silent.insert(0);
    let ids = [1, 2, 3].map(|offset| {
        let id = world.session.consumer().commit_offset(world.topic.partition(0), offset);
        world.run_ms(0);
        id.unwrap()
    });
    assert!(ids[0] != ids[1] && ids[1] == ids[2]);
    world.brokers.coordinators.broker = 2;
    world.run_ms(400);
    assert_eq!(commit_results(&mut world), [true, true]);
    assert_eq!(world.brokers.coordinators.committed[&0], 3);
}

#[test]
fn a_commit_that_reaches_no_coordinator_times_out() {
    let mut world = member();
    world.silent.extend(0..3);
    world.session.consumer().commit().unwrap();
    world.run_ms(41_000);
    assert_eq!(commit_results(&mut world), [false]);
}

#[test]
fn a_member_leaves_after_its_commit_and_can_join_again() {
    let mut world = member();
    world.session.consumer().commit().unwrap();
    world.session.consumer().unsubscribe();
    assert!(!world.session.consumer().is_idle());
    world.run_ms(0);
    assert!(world.session.consumer().is_idle());
    assert_eq!(
        (commit_results(&mut world), &world.brokers.coordinators.owned),
        (vec![true], &None)
    );
    append(&mut world, 0, 3..4);
    world.session.consumer().subscribe(&[world.topic]).unwrap();
    world.run_ms(100);
    assert_eq!(world.read(), [3]);
}

#[test]
fn an_assignment_waits_for_the_metadata_of_a_new_partition() {
    let mut world = member();
    world.brokers.logs.push(Default::default());
    append(&mut world, 2, 7..8);
    world.brokers.coordinators.assignment = vec![0, 1, 2];
    world.run_ms(2500);
    assert_eq!(world.read(), [7]);
}

#[test]
fn a_rejected_member_is_notified_and_retries() {
    let mut world = World::new(in_group());
    world.brokers.coordinators.assignment = vec![0];
    world.fault(ApiKey::ConsumerGroupHeartbeat, Fault::Reject(ErrorCode::GroupAuthorizationFailed));
    world.session.consumer().subscribe(&[world.topic]).unwrap();
    world.run_ms(1100);
    assert!(matches!(world.events()[..], [Event::GroupFailed { .. }, Event::Assigned { .. }]));
}

#[test]
fn an_assigned_consumer_commits_without_joining() {
    let mut options = in_group();
    options.offset_reset = OffsetReset::Fail;
    let mut world = World::new(options);
    let partition = world.topic.partition(0);
    append(&mut world, 0, 0..3);
    world.session.consumer().assign(partition, Start::Committed).unwrap();
    assert!(matches!(
        world.session.consumer().subscribe(&[world.topic]),
        Err(Error::WrongState { .. })
    ));
    world.run_ms(100);
    assert_eq!(stop_cause(&mut world), Error::NoCommittedOffset);
    world.session.consumer().commit_offset(partition, 2).unwrap();
    world.session.consumer().seek(partition, Start::Committed).unwrap();
    world.run_ms(100);
    assert_eq!((world.read(), world.count(ApiKey::ConsumerGroupHeartbeat)), (vec![2], 0));
}

#[test]
fn commits_are_rejected_while_their_events_pile_up() {
    let mut world = member();
    let accepted = (0..2000).take_while(|_| {
        world.run_ms(0);
        world.session.consumer().commit() != Err(Error::BufferFull)
    });
    assert_eq!(accepted.count(), 1024);
}

#[test]
fn a_member_that_commits_without_a_pause_still_rebalances() {
    let mut world = member();
    world.brokers.logs.push(Default::default());
    append(&mut world, 2, 7..8);
    world.brokers.coordinators.assignment = vec![1, 2];
    world.latency = std::time::Duration::from_millis(5);
    for _ in 0..4000 {
        world.events();
        world.session.consumer().commit().unwrap();
        world.run_ms(1);
        if world.brokers.coordinators.owned.as_ref().is_some_and(|owned| !owned.contains(&0)) {
            // The next owner's commit, which must not be overwritten.
            let committed = world.brokers.coordinators.committed.get_mut(&0).unwrap();
            assert!(*committed >= 3);
            *committed = 99;
        }
    }
    assert_eq!((world.read(), world.brokers.coordinators.committed[&0]), (vec![7], 99));
}

#[test]
fn the_last_commit_of_a_leaving_member_is_retried_with_a_new_epoch() {
    let mut world = member();
    world.brokers.coordinators.member_epoch += 1;
    world.session.consumer().commit().unwrap();
    world.session.consumer().unsubscribe();
    world.run_ms(100);
    assert_eq!(commit_results(&mut world), [true]);
    assert_eq!(world.brokers.coordinators.owned, None);
}

#[test]
fn a_static_member_names_its_instance_and_leaves_without_a_rebalance() {
    let mut options = in_group();
    options.group_instance_id = Some("a".into());
    let mut world = crate::exactly_once::member(options);
    world.session.consumer().commit().unwrap();
    world.session.consumer().unsubscribe();
    world.run_ms(0);
    assert_eq!(world.brokers.coordinators.instances, [0, 1, 1, -2].map(|it| ("a".into(), it)));
    assert!(world.session.consumer().is_idle());
}
