//! Large groups, and the limits on what clients can make a coordinator store.

use group_coordinator::*;
use limiter::Pool;

use super::client::{Client, GROUP, send};
use crate::world::World;

fn heartbeat(world: &mut World, client: &mut Client) -> Result<(), GroupError> {
    client.apply();
    send(world, client.heartbeat(false));
    let Some((_, Response::GroupHeartbeat(response))) = world.responses.pop() else {
        panic!("expected the response to a heartbeat")
    };
    client.receive(&response);
    response.map(drop).map_err(|rejection| rejection.error)
}

#[test]
fn a_storm_of_1000_joins_needs_two_assignments_and_neither_runs_on_the_shard() {
    let mut world = World::new(Settings::default());
    world.set_topic("t", 10_000);
    let client = |index| Client::new(GroupType::Consumer, &format!("member-{index}"));
    let mut clients: Vec<Client> = (0..1_000).map(client).collect();
    for round in 0..5 {
        clients.iter_mut().for_each(|client| heartbeat(&mut world, client).unwrap());
        assert_eq!(world.calls.len(), usize::from(round < 2), "round {round}");
        world.assign();
        world.wait(5_000);
    }
    let describe = Request::DescribeGroup(GROUP.into(), GroupType::Consumer);
    let Response::DescribeGroup(Ok(group)) = world.ask(describe) else { panic!("no group") };
    assert_eq!(group.state, GroupState::Stable);
    assert!(clients.iter().all(|client| client.assigned.len() == 10));
    // One for the first member, which is alone, and one for the other 999.
    assert_eq!(world.log.iter().filter(|record| record.key[1] == 6).count(), 2);
}

#[test]
fn members_of_a_large_group_return_early_for_a_pending_assignment() {
    let mut world = World::new(Settings::default());
    world.set_topic("t", 2_000);
    let mut client = Client::new(GroupType::Consumer, "m");
    for expected in [(500, 0), (5_000, 2_000)] {
        send(&mut world, client.heartbeat(false));
        let Some((_, Response::GroupHeartbeat(response))) = world.responses.pop() else {
            panic!("expected the response to a heartbeat")
        };
        client.receive(&response);
        assert_eq!((response.unwrap().heartbeat_interval_ms, client.assigned.len()), expected);
        world.assign();
    }
}

#[test]
fn a_static_member_that_is_replaced_during_an_assignment_gets_its_partitions() {
    let mut world = World::new(Settings::default());
    world.set_topic("t", 2_000);
    let [mut old, mut new] = ["old", "new"].map(|id| Client::new(GroupType::Consumer, id));
    (old.request.instance_id, new.request.instance_id) = (Some("i".into()), Some("i".into()));
    heartbeat(&mut world, &mut old).unwrap();
    let leave = GroupHeartbeatRequest { member_epoch: STATIC_LEAVE_EPOCH, ..old.heartbeat(false) };
    send(&mut world, leave);
    for _ in 0..3 {
        heartbeat(&mut world, &mut new).unwrap();
        world.assign();
    }
    assert_eq!(new.assigned.len(), 2_000);
}

#[test]
fn joins_beyond_the_memory_limits_are_rejected_and_store_nothing() {
    for settings in [
        Settings {
            members_bytes_max: 10_000,
            members_pool: Pool::of_items(usize::MAX),
            ..Settings::default()
        },
        Settings { members_pool: Pool::of_items(10_000), ..Settings::default() },
    ] {
        let mut world = World::new(settings);
        let client = |index| Client::new(GroupType::Consumer, &format!("member-{index}"));
        let mut clients: Vec<Client> = (0..100).map(client).collect();
        let results: Vec<_> = clients.iter_mut().map(|it| heartbeat(&mut world, it)).collect();
        assert_eq!((results[0], results[99]), (Ok(()), Err(GroupError::GroupMaxSizeReached)));
        let records = world.log.len();
        assert!(heartbeat(&mut world, &mut clients[99]).is_err());
        assert_eq!(heartbeat(&mut world, &mut clients[0]), Ok(()));
        assert_eq!(world.log.len(), records);
        assert!(world.settings.members_pool.used() <= 10_000);
        world.coordinator.assert_invariants();
    }
}

#[test]
fn the_number_of_groups_and_the_length_of_ids_are_limited() {
    let mut world =
        World::new(Settings { groups_pool: Pool::of_items(1_500), ..Settings::default() });
    let mut join = |group_id: &str, member_id: &str| {
        let mut client = Client::new(GroupType::Share, member_id);
        client.request.group_id = group_id.into();
        heartbeat(&mut world, &mut client)
    };
    let long = "x".repeat(40_000);
    assert_eq!(join(&long, "m"), Err(GroupError::InvalidRequest));
    assert_eq!(join("g", &long), Err(GroupError::InvalidRequest));
    assert_eq!(join("g", "m"), Ok(()));
    assert_eq!(join("h", "m"), Err(GroupError::GroupMaxSizeReached));
}
