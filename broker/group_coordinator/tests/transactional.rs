//! Transactional offset commits: pending until their marker, in memory and after loading.

use std::sync::Arc;

use coordinator_core::{Marker, Producer};
use group_coordinator::*;

use crate::world::{World, commit, join, offsets_of};

fn begin_commit(world: &mut World, id: i64, epoch: i16, offset: i64) -> RequestToken {
    let producer = Producer { id, epoch };
    let transaction =
        TransactionRef { transactional_id: "x".into(), producer, adds_partition: true };
    world.request(Request::TxnOffsetCommit(transaction, commit("g", "", -1, offset)))
}

/// Completes the one outstanding verification.
fn verify(world: &mut World, error: Option<GroupError>) {
    let Some(Call::VerifyTransaction(token, _)) = world.calls.pop() else { panic!("no call") };
    world.event(Event::CallCompleted(CallResult::TransactionVerified(token, error)));
}

fn outcome(world: &mut World) -> Option<GroupError> {
    match world.responses.pop() {
        Some((_, Response::OffsetCommit(topics))) => topics[0].partitions[0].1,
        other => panic!("unexpected {other:?}"),
    }
}

fn commit_in_transaction(world: &mut World, producer: i64, offset: i64) {
    begin_commit(world, producer, 0, offset);
    verify(world, None);
    assert_eq!(outcome(world), None);
}

fn marker(id: i64, is_commit: bool) -> Request {
    let producer = Producer { id, epoch: 1 };
    Request::WriteMarker(Marker { producer, is_commit, coordinator_epoch: 0, bumps_epoch: true })
}

fn end(world: &mut World, producer: i64, is_commit: bool) {
    assert_eq!(world.ask(marker(producer, is_commit)), Response::WriteMarker(None));
}

fn stable_fetch() -> Request {
    let topic = OffsetFetchTopic { name: "t".into(), topic_id: [7; 16], partitions: vec![0] };
    Request::OffsetFetch(OffsetFetchRequest {
        member_id: None,
        member_epoch: -1,
        group_id: Arc::from("g"),
        topics: Some(vec![topic]),
        require_stable: true,
    })
}

/// The committed offset, and whether it is unstable.
fn fetch(world: &mut World) -> (Option<i64>, bool) {
    let Response::OffsetFetch(response) = world.ask(stable_fetch()) else {
        panic!("expected an OffsetFetch response")
    };
    (offsets_of(world, "g").into_values().next(), response.topics[0].unstable.contains(&0))
}

/// Checks the state in memory and after loading the log.
#[track_caller]
fn expect(world: &mut World, offset: Option<i64>, is_unstable: bool) {
    assert_eq!(fetch(world), (offset, is_unstable));
    world.coordinator.assert_invariants();
    world.restart();
    assert_eq!(fetch(world), (offset, is_unstable), "after loading");
}

#[test]
fn offsets_appear_with_a_commit_marker_and_vanish_with_an_abort_marker() {
    let world = &mut World::new(Settings::default());
    commit_in_transaction(world, 1, 10);
    expect(world, None, true);
    end(world, 2, true);
    expect(world, None, true);
    end(world, 1, true);
    expect(world, Some(10), false);
    commit_in_transaction(world, 2, 20);
    expect(world, Some(10), true);
    end(world, 2, false);
    end(world, 2, true);
    expect(world, Some(10), false);
}

#[test]
fn the_latest_record_wins_whatever_the_order_of_the_markers() {
    let world = &mut World::new(Settings::default());
    for (producer, offset) in [(1, 10), (2, 20), (3, 30)] {
        commit_in_transaction(world, producer, offset);
    }
    end(world, 2, true);
    end(world, 1, true);
    expect(world, Some(20), true);
    world.ask(Request::OffsetCommit(commit("g", "", -1, 40)));
    end(world, 3, true);
    expect(world, Some(40), false);
}

#[test]
fn deleting_a_group_or_topic_deletes_its_pending_offsets() {
    let world = &mut World::new(Settings::default());
    commit_in_transaction(world, 1, 10);
    world.ask(Request::DeleteGroups(vec!["g".into()]));
    end(world, 1, true);
    expect(world, None, false);
    commit_in_transaction(world, 2, 20);
    world.delete_topic("t", [7; 16]);
    end(world, 2, true);
    expect(world, None, false);
}

#[test]
fn an_offset_does_not_expire_while_a_newer_one_is_pending() {
    let world = &mut World::new(Settings { offsets_retention_ms: 1_000, ..Settings::default() });
    world.ask(Request::OffsetCommit(commit("g", "", -1, 5)));
    commit_in_transaction(world, 1, 10);
    world.wait(600_000);
    expect(world, Some(5), true);
}

#[test]
fn a_commit_that_races_with_its_marker_is_verified_again() {
    let world = &mut World::new(Settings::default());
    begin_commit(world, 1, 0, 10);
    end(world, 1, false);
    verify(world, None);
    verify(world, Some(GroupError::InvalidProducerEpoch));
    assert_eq!(outcome(world), Some(GroupError::InvalidProducerEpoch));
    expect(world, None, false);

    // The previous transaction's marker does not concern the next one.
    begin_commit(world, 1, 1, 20);
    end(world, 1, false);
    verify(world, None);
    assert_eq!(outcome(world), None);
}

#[test]
fn a_marker_that_the_log_rejects_is_undone() {
    let world = &mut World::new(Settings::default());
    commit_in_transaction(world, 1, 10);
    for is_commit in [true, false] {
        world.commits_at_once = false;
        let token = world.request(marker(1, is_commit));
        world.fail(AppendFailure::CoordinatorFenced);
        let rejected = Response::WriteMarker(Some(GroupError::TransactionCoordinatorFenced));
        assert_eq!(world.responses.pop(), Some((token, rejected)));
        expect(world, None, true);
    }
}

#[test]
fn a_request_that_waits_behind_a_rejected_append_gets_an_error_that_it_can_retry() {
    for (failure, expected) in [
        (AppendFailure::CoordinatorFenced, GroupError::CoordinatorNotAvailable),
        (AppendFailure::ProducerFenced, GroupError::CoordinatorNotAvailable),
        (AppendFailure::TooLarge, GroupError::CoordinatorNotAvailable),
        (AppendFailure::NotLeader, GroupError::NotCoordinator),
    ] {
        let world = &mut World::new(Settings::default());
        world.commits_at_once = false;
        let writer = world.request(marker(1, true));
        let reader = world.request(stable_fetch());
        world.fail(failure);

        let rejected = Response::WriteMarker(Some(failure.into()));
        let failed = OffsetFetchResponse { error: Some(expected), topics: Vec::new() };
        assert_eq!(world.responses, [(writer, rejected), (reader, Response::OffsetFetch(failed))]);
    }
}

#[test]
fn pending_offsets_count_against_the_limit() {
    let world = &mut World::new(Settings { pending_offsets_bytes_max: 300, ..Settings::default() });
    commit_in_transaction(world, 1, 10);
    commit_in_transaction(world, 2, 20);
    begin_commit(world, 3, 0, 30);
    verify(world, None);
    assert_eq!(outcome(world), Some(GroupError::InvalidCommitOffsetSize));
}

#[test]
fn a_member_of_an_old_generation_cannot_commit() {
    let world = &mut World::new(Settings { initial_rebalance_delay_ms: 0, ..Settings::default() });
    let request =
        JoinGroupRequest { requires_known_member_id: false, ..join("g", "c", "", world.uuid()) };
    world.request(Request::JoinGroup(request));
    world.wait(1);
    let Some((_, Response::JoinGroup(joined))) = world.responses.pop() else {
        panic!("not joined")
    };
    // The group waits for its assignment, which stops only plain commits.
    for (member, generation, expected) in [
        (&*joined.member_id, joined.generation, None),
        (&*joined.member_id, joined.generation - 1, Some(GroupError::IllegalGeneration)),
        ("zombie", joined.generation, Some(GroupError::UnknownMemberId)),
        ("", -1, None),
    ] {
        let producer = Producer { id: 1, epoch: 0 };
        let transaction =
            TransactionRef { transactional_id: "x".into(), producer, adds_partition: true };
        world.request(Request::TxnOffsetCommit(transaction, commit("g", member, generation, 5)));
        verify(world, None);
        assert_eq!(outcome(world), expected, "{member} in generation {generation}");
    }
}

#[test]
fn an_empty_group_id_is_rejected_before_it_joins_the_transaction() {
    let world = &mut World::new(Settings::default());
    let producer = Producer { id: 1, epoch: 0 };
    let transaction =
        TransactionRef { transactional_id: "x".into(), producer, adds_partition: true };
    world.request(Request::TxnOffsetCommit(transaction, commit("", "", -1, 10)));
    assert!(world.calls.is_empty());
    assert_eq!(outcome(world), Some(GroupError::InvalidGroupId));
}
