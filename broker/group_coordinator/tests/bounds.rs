//! All state that clients can grow is limited, and a request rejected at a limit leaves no state.

use std::sync::Arc;

use bytes::Bytes;
use coordinator_core::StateMachine;
use group_coordinator::*;
use limiter::{Holder, Pool, Requester};

use crate::world;
use crate::world::{World, commit, join, offsets_of};

fn joined(world: &mut World, group: &str, client: &str, member_id: &str) -> JoinGroupResponse {
    let uuid = world.uuid();
    let token = world.request(Request::JoinGroup(join(group, client, member_id, uuid)));
    world.wait(3_000);
    join_response(world, token)
}

fn join_response(world: &mut World, token: RequestToken) -> JoinGroupResponse {
    let at = world.responses.iter().position(|(responded, _)| *responded == token);
    match world.responses.remove(at.expect("the join has a response")).1 {
        Response::JoinGroup(response) => response,
        other => panic!("unexpected JoinGroup response: {other:?}"),
    }
}

fn committed(world: &mut World, request: OffsetCommitRequest) -> Option<GroupError> {
    match world.ask(Request::OffsetCommit(request)) {
        Response::OffsetCommit(topics) => topics[0].partitions[0].1,
        other => panic!("unexpected OffsetCommit response: {other:?}"),
    }
}

#[test]
fn pending_members_are_limited_and_expire() {
    let mut world = World::new(Settings { pending_joins_max: 3, ..Settings::default() });
    for _ in 0..3 {
        let uuid = world.uuid();
        let token = world.request(Request::JoinGroup(join("g", "c", "", uuid)));
        assert_eq!(join_response(&mut world, token).error, Some(GroupError::MemberIdRequired));
    }
    let uuid = world.uuid();
    let token = world.request(Request::JoinGroup(join("g", "c", "", uuid)));
    assert_eq!(join_response(&mut world, token).error, Some(GroupError::GroupMaxSizeReached));
    assert_eq!(world.coordinator.stats().pending_members, 3);
    world.wait(10_000);
    assert_eq!(world.coordinator.stats().pending_members, 0, "their sessions have expired");
    let required = joined(&mut world, "g", "c", "");
    assert_eq!(required.error, Some(GroupError::MemberIdRequired));
}

#[test]
fn a_member_over_the_group_memory_limit_is_rejected_and_the_others_stay() {
    let room = 2 * Settings::MEMBER_BYTES + 3_000;
    let mut world = World::new(Settings { members_bytes_max: room, ..Settings::default() });
    let id = joined(&mut world, "g", "a", "").member_id;
    assert_eq!(joined(&mut world, "g", "a", &id).error, None);
    let uuid = world.uuid();
    let mut large = join("g", "b", "", uuid);
    large.requires_known_member_id = false;
    large.protocols[0].metadata = Bytes::from(vec![0; 5_000]);
    let token = world.request(Request::JoinGroup(large.clone()));
    assert_eq!(join_response(&mut world, token).error, Some(GroupError::GroupMaxSizeReached));
    assert_eq!(world.coordinator.stats().members, 1);
    world.coordinator.assert_invariants();
    large.protocols[0].metadata = world::subscription(&["t"]);
    let token = world.request(Request::JoinGroup(large));
    joined(&mut world, "g", "a", &id);
    assert_eq!(join_response(&mut world, token).error, None);
    world.coordinator.assert_invariants();
}

#[test]
fn groups_share_the_memory_limit_and_existing_members_can_rejoin() {
    let mut world =
        World::new(Settings { members_pool: Pool::of_items(8_000), ..Settings::default() });
    let id = joined(&mut world, "g1", "a", "").member_id;
    assert_eq!(joined(&mut world, "g1", "a", &id).error, None);
    let uuid = world.uuid();
    let mut large = join("g2", "b", "", uuid);
    large.protocols[0].metadata = Bytes::from(vec![0; 7_500]);
    let token = world.request(Request::JoinGroup(large));
    assert_eq!(join_response(&mut world, token).error, Some(GroupError::GroupMaxSizeReached));
    assert_eq!(world.coordinator.groups(), 1, "a rejected join creates no group");
    let elsewhere = world.settings.members_pool.hold(8_000, Holder::default());
    assert_eq!(joined(&mut world, "g2", "b", "").error, Some(GroupError::GroupMaxSizeReached));
    assert_eq!(joined(&mut world, "g1", "a", &id).error, None);
    drop(elsewhere);
    assert_eq!(joined(&mut world, "g2", "b", "").error, Some(GroupError::MemberIdRequired));
    world.coordinator.assert_invariants();
    world.restart();
    world.coordinator.assert_invariants();
}

#[test]
fn rejecting_a_member_rebalances_the_group_and_rejecting_the_last_empties_it() {
    let mut world = World::new(Settings { members_bytes_max: 4_000, ..Settings::default() });
    let mut members = ["a", "b"].map(|client| {
        let mut request = join("g", client, "", world.uuid());
        request.requires_known_member_id = false;
        request
    });
    let tokens = members.clone().map(|request| world.request(Request::JoinGroup(request)));
    world.wait(6_000);
    for (member, token) in members.iter_mut().zip(tokens) {
        member.member_id = join_response(&mut world, token).member_id;
        member.protocols[0].metadata = Bytes::from(vec![0; 5_000]);
    }
    let [a, b] = members;
    for (rejoining, left) in [(b, 1), (a, 0)] {
        let token = world.request(Request::JoinGroup(rejoining));
        assert_eq!(join_response(&mut world, token).error, Some(GroupError::GroupMaxSizeReached));
        let stats = world.coordinator.stats();
        assert_eq!((stats.members, stats.groups_preparing_rebalance), (left, left));
        world.coordinator.assert_invariants();
    }
    let deleted = world.ask(Request::DeleteGroups(vec!["g".into()]));
    assert_eq!(deleted, Response::DeleteGroups(vec![("g".into(), None)]));
}

#[test]
fn a_member_may_name_as_many_protocols_as_a_request_carries() {
    // With quadratic name comparisons this test would take more than a minute.
    const PROTOCOLS: usize = 100_000;
    let mut world = World::new(Settings::default());
    let id = joined(&mut world, "g", "c", "").member_id;
    let mut request = join("g", "c", &id, world.uuid());
    let protocol =
        |n: usize| Protocol { name: format!("{:08}", n / 2).into(), metadata: Bytes::new() };
    request.protocols = (0..PROTOCOLS).map(protocol).collect();
    let token = world.request(Request::JoinGroup(request));
    world.wait(3_000);
    assert_eq!(join_response(&mut world, token).protocol_name.as_deref(), Some("00000000"));
    world.coordinator.assert_invariants();
    let identity = MemberIdentity { member_id: id, instance_id: None };
    let leave = LeaveGroupRequest { group_id: "g".into(), members: vec![identity] };
    world.ask(Request::LeaveGroup(leave));
    assert_eq!(world.coordinator.stats().members, 0);
    world.coordinator.assert_invariants();
}

#[test]
fn tombstones_are_written_in_appends_that_fit_small_batches() {
    const OFFSETS: i32 = 2_000;
    let mut world = World::new(Settings::default());
    let mut many = commit("g", "", -1, 5);
    let one = many.topics[0].partitions[0].clone();
    many.topics[0].partitions =
        (0..OFFSETS).map(|partition| OffsetCommitPartition { partition, ..one.clone() }).collect();
    assert_eq!(committed(&mut world, many), None);
    world.commits_at_once = false;
    world.delete_topic("t", [7; 16]);
    let records = |append: &Append| append.records.len();
    assert_eq!(world.in_flight.iter().map(records).sum::<usize>(), OFFSETS as usize);
    for append in &world.in_flight {
        let bytes: usize = append.records.iter().map(|record| record.key.len()).sum();
        assert!(bytes < 1_000, "{bytes} bytes in one append");
    }
}

#[test]
fn at_the_group_limit_new_groups_are_rejected_and_existing_ones_are_served() {
    let mut world =
        World::new(Settings { groups_pool: Pool::of_items(3_500), ..Settings::default() });
    assert_eq!(joined(&mut world, "g1", "c", "").error, Some(GroupError::MemberIdRequired));
    assert_eq!(committed(&mut world, commit("g2", "", -1, 5)), None);
    assert_eq!(joined(&mut world, "g3", "c", "").error, Some(GroupError::GroupMaxSizeReached));
    let rejected = committed(&mut world, commit("g3", "", -1, 5));
    assert_eq!(rejected, Some(GroupError::InvalidCommitOffsetSize));
    assert_eq!(world.coordinator.groups(), 2);
    assert_eq!(committed(&mut world, commit("g2", "", -1, 6)), None);
    world.restart();
    assert_eq!(world.coordinator.groups(), 2);
    assert_eq!(offsets_of(&mut world, "g2").into_values().collect::<Vec<_>>(), [6]);
}

#[test]
fn at_the_offset_limit_existing_offsets_can_still_be_updated() {
    let mut world =
        World::new(Settings { groups_pool: Pool::of_items(2_100), ..Settings::default() });
    assert_eq!(committed(&mut world, commit("g", "", -1, 5)), None);
    let mut other = commit("g", "", -1, 5);
    other.topics[0].name = Arc::from("another");
    assert_eq!(committed(&mut world, other), Some(GroupError::InvalidCommitOffsetSize));
    assert_eq!(committed(&mut world, commit("g", "", -1, 6)), None);
    assert_eq!(offsets_of(&mut world, "g").into_values().collect::<Vec<_>>(), [6]);
    assert_eq!(world.log.len(), 2, "the rejected commit was not written");
}

#[test]
fn abandoned_groups_stop_only_their_application_also_after_a_restart() {
    let pool = Pool::of_bytes(400_000);
    let mut world = World::new(Settings { groups_pool: pool.clone(), ..Settings::default() });
    let stores = |world: &mut World, group: &str| {
        let client_id = format!("consumer-{group}-1").into();
        world.coordinator.set_requester(Requester { user: "ANONYMOUS".into(), client_id });
        committed(world, commit(group, "", -1, 5)).is_none()
    };
    let stored = (0..1_000).take_while(|n| stores(&mut world, &format!("job-{n}"))).count();
    assert!((190..200).contains(&stored), "{stored}");
    for other in ["billing", "audit"] {
        assert!(stores(&mut world, other) && stores(&mut world, "job-0"));
        assert!(!stores(&mut world, "job-999"));
        world.restart();
    }
    assert_eq!(world.coordinator.groups(), stored + 2);
    world.wait(8 * 24 * 3_600_000);
    assert_eq!(pool.used(), 0);
}
