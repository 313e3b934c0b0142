//! Tests of the session cache.

use super::*;
use crate::fetch::SentState;

fn key(index: i32) -> PartitionKey {
    PartitionKey { topic_id: TopicId::ZERO, topic_name: "t".into(), index }
}

fn named(indexes: &[i32]) -> Partitions {
    indexes.iter().map(|i| (key(*i), CachedPartition::requested(0, 1024, -1, -1))).collect()
}

fn sent(high_watermark: i64, bytes: usize) -> SentState {
    SentState {
        high_watermark,
        last_stable_offset: high_watermark,
        log_start_offset: 0,
        bytes,
        has_backlog: false,
        notable: false,
        failed: false,
        end_offset: None,
    }
}

/// Sends the client's next incremental request.
fn next_request(sessions: &mut FetchSessions, id: i32) -> FetchContext {
    let epoch = sessions.by_id[&id].epoch;
    sessions.open(id, epoch, false, Partitions::default(), &[], 0).unwrap()
}

/// Responds with these states of the first partitions. Returns whether each is included.
fn respond(sessions: &mut FetchSessions, context: FetchContext, sent: &[SentState]) -> Vec<bool> {
    let FetchContext { kind: FetchKind::Incremental { id }, mut partitions } = context else {
        panic!("{context:?}")
    };
    partitions.select_due();
    let included = (0..).zip(sent).map(|(slot, sent)| partitions.record_sent(slot, sent)).collect();
    sessions.give_back(id, partitions);
    included
}

/// Responds to the next request with this state of its first partition.
fn send_one(sessions: &mut FetchSessions, id: i32, sent: SentState) -> bool {
    let context = next_request(sessions, id);
    respond(sessions, context, &[sent]) == [true]
}

fn order(context: &mut FetchContext) -> Vec<i32> {
    context.partitions.select_due();
    context.partitions.selected().map(|(key, _)| key.index).collect()
}

fn opened(sessions: &mut FetchSessions, indexes: &[i32]) -> i32 {
    create(sessions, named(indexes), 0, 77)
}

/// Completes a full fetch that found all partitions at offset 5. Returns `id`, or 0 without a session.
fn create(sessions: &mut FetchSessions, all: Partitions, now_ms: u64, id: u64) -> i32 {
    let mut partitions = SessionPartitions::new(all);
    partitions.select_due();
    partitions.record_read(std::iter::repeat(sent(5, 0)));
    sessions.create(Holder::default(), partitions, false, now_ms, || id).unwrap_or(0)
}

#[test]
fn epochs_count_up_and_a_wrong_one_changes_nothing() {
    let mut s = FetchSessions::new(2);
    let id = opened(&mut s, &[0, 1]);
    assert_eq!(id, 77);
    let none = Partitions::default;
    assert_eq!(s.open(id, 2, false, none(), &[], 0).unwrap_err(), SessionError::InvalidEpoch);
    assert_eq!(s.open(id, 1, false, none(), &[], 0).unwrap().kind, FetchKind::Incremental { id });
    assert_eq!(s.open(id, 1, false, none(), &[], 0).unwrap_err(), SessionError::InvalidEpoch);
    assert_eq!(s.open(id, 2, true, none(), &[], 0).unwrap_err(), SessionError::TopicIds);
    assert_eq!(s.open(5, 1, false, none(), &[], 0).unwrap_err(), SessionError::NotFound);
}

#[test]
fn a_session_serves_one_request_at_a_time_and_cannot_migrate_meanwhile() {
    let mut s = FetchSessions::new(2);
    let id = opened(&mut s, &[0, 1]);
    let context = next_request(&mut s, id);
    let second = s.open(id, 2, false, Partitions::default(), &[], 0);
    assert_eq!(second.unwrap_err(), SessionError::InvalidEpoch);
    assert!(s.take(id).is_none());
    assert_eq!(s.partitions(), 2);
    respond(&mut s, context, &[sent(6, 0)]);
    assert_eq!(next_request(&mut s, id).partitions.all().len(), 2);
}

#[test]
fn an_incremental_response_includes_only_changed_partitions() {
    let mut s = FetchSessions::new(2);
    let id = opened(&mut s, &[0]);
    assert!(!send_one(&mut s, id, sent(5, 0)));
    assert!(send_one(&mut s, id, sent(6, 0)), "the watermark moved");
    assert!(send_one(&mut s, id, sent(6, 10)), "records count as a change");
    let error = SentState { notable: true, failed: true, ..sent(6, 0) };
    assert!(send_one(&mut s, id, error));
    assert!(send_one(&mut s, id, sent(6, 0)), "after an error the partition is mentioned again");
}

#[test]
fn a_partition_that_returned_records_moves_to_the_end() {
    let mut s = FetchSessions::new(2);
    let id = opened(&mut s, &[0, 1, 2, 3]);
    let mut after = |bytes: [usize; 4]| {
        let mut context = next_request(&mut s, id);
        let order = order(&mut context);
        respond(&mut s, context, &bytes.map(|bytes| sent(6, bytes)));
        order
    };
    assert_eq!(after([10, 0, 10, 0]), [0, 1, 2, 3]);
    assert_eq!(after([0, 10, 0, 0]), [1, 3, 0, 2]);
    assert_eq!(after([0, 0, 0, 0]), [1, 0, 2, 3]);
    assert_eq!(after([0, 0, 0, 0]), [1, 0, 2, 3]);
}

#[test]
fn forgotten_partitions_leave_the_others_in_order() {
    let mut s = FetchSessions::new(2);
    let id = opened(&mut s, &[0, 1, 2, 3]);
    let forgotten = [key(2), key(9), key(0), key(2)];
    let mut context = s.open(id, 1, false, named(&[4]), &forgotten, 0).unwrap();
    assert_eq!(order(&mut context), [1, 3, 4]);
}

/// An implementation that is quadratic in the number of partitions would not finish.
#[test]
fn very_many_partitions_return_records_at_once_and_are_forgotten_at_once() {
    let all: Vec<i32> = (0..200_000).collect();
    let mut s = FetchSessions::new(1);
    let id = opened(&mut s, &all);
    let keys: Vec<_> = all.iter().map(|index| key(*index)).collect();
    let context = next_request(&mut s, id);
    let included = respond(&mut s, context, &vec![sent(6, 10); keys.len()]);
    assert!(included.iter().all(|included| *included));
    let mut context = s.open(id, 2, false, Partitions::default(), &keys[1..], 0).unwrap();
    assert_eq!(order(&mut context), [0]);
}

#[test]
fn forgotten_partitions_release_their_memory() {
    let mut s = FetchSessions::new(1);
    let id = opened(&mut s, &[0]);
    let many = named(&Vec::from_iter(1..10_000));
    let forgotten: Vec<_> = many.keys().cloned().collect();
    let context = s.open(id, 1, false, many, &forgotten, 0).unwrap();
    assert!(context.partitions.all().capacity() <= 4);
}

#[test]
fn forgetting_every_partition_ends_the_session() {
    let mut s = FetchSessions::new(2);
    let id = opened(&mut s, &[0]);
    s.open(id, 1, false, Partitions::default(), &[key(0)], 0).unwrap();
    assert!(s.is_empty());
}

#[test]
fn a_migrated_session_keeps_its_epoch_order_and_sent_offsets() {
    let (mut here, mut there) = (FetchSessions::new(1), FetchSessions::new(1));
    let id = opened(&mut there, &[0, 1]);
    send_one(&mut there, id, sent(6, 10));
    let parts = there.take(id).unwrap().into_parts();
    assert!(there.is_empty());
    here.put(id, Session::from_parts(parts), 0);
    let mut context = next_request(&mut here, id);
    assert_eq!(order(&mut context), [1, 0]);
    let included = respond(&mut here, context, &[sent(5, 0), sent(6, 0)]);
    assert_eq!(included, [false, false], "the offsets were already sent");
}

#[test]
fn a_session_that_migrates_to_a_full_cache_is_dropped() {
    let (mut here, mut there) = (FetchSessions::new(1), FetchSessions::new(1));
    create(&mut here, named(&[0]), 0, 5);
    let id = opened(&mut there, &[0]);
    here.put(id, there.take(id).unwrap(), 0);
    assert!(!here.contains(id) && here.contains(5));
}

#[test]
fn the_total_number_of_cached_partitions_is_bounded() {
    let mut s = FetchSessions { partitions_max: 4, ..FetchSessions::new(9) };
    let id = opened(&mut s, &[0, 1, 2]);
    assert_eq!(create(&mut s, named(&[0, 1]), 1, 9), 0, "served without one");
    let context = s.open(id, 1, false, named(&[2, 3]), &[], 1).expect("one partition is new");
    respond(&mut s, context, &[]);
    let grown = s.open(id, 2, false, named(&[4]), &[], 1);
    assert_eq!(grown.unwrap_err(), SessionError::NotFound);
    assert!(s.is_empty(), "its client opens another one");
    opened(&mut s, &[0, 1, 2]);
    assert_eq!(create(&mut s, named(&[0, 1]), EVICTION_MS, 9), 9);
    assert_eq!(s.len(), 1);
}

#[test]
fn overlong_topic_names_are_not_cached() {
    let long = || {
        let name = "n".repeat(250);
        let key = PartitionKey { topic_name: name.into(), ..key(0) };
        Partitions::from_iter([(key, CachedPartition::requested(0, 1024, -1, -1))])
    };
    let mut s = FetchSessions::new(9);
    assert_eq!(create(&mut s, long(), 0, 9), 0, "served without one");
    let id = opened(&mut s, &[0]);
    assert_eq!(s.open(id, 1, false, long(), &[], 0).unwrap_err(), SessionError::NotFound);
    assert!(s.is_empty());
}

#[test]
fn a_full_cache_opens_no_session_until_one_can_be_evicted() {
    let mut s = FetchSessions::new(1);
    opened(&mut s, &[0]);
    assert_eq!(create(&mut s, named(&[1]), 1, 9), 0);
    assert_eq!(create(&mut s, named(&[1]), EVICTION_MS, 9), 9);
    assert_eq!(s.len(), 1);
}

#[test]
fn a_full_cache_has_room_for_another_client_and_idle_sessions_hold_nothing() {
    let mut s = FetchSessions { pools: [64, 999].map(Pool::of_items), ..FetchSessions::new(64) };
    let mut opens = |client_id: &str, id| {
        let requester = limiter::Requester { user: "u".into(), client_id: client_id.into() };
        s.create(requester.holder_of(""), SessionPartitions::new(named(&[0])), false, 0, || id)
            .is_ok()
    };
    assert_eq!((1..99).filter(|id| opens("flood", *id)).count(), 64);
    assert!(opens("other", 99));
    s.update_holdings(EVICTION_MS);
    assert_eq!((s.len(), s.pools[0].used()), (65, 0));
}

#[test]
fn after_a_full_response_only_the_next_backlogs_are_read_unless_the_read_is_repeated() {
    let mut s = FetchSessions::new(2);
    let id = opened(&mut s, &Vec::from_iter(0..1_000));
    let backlog = |slot| SentState { has_backlog: true, ..sent(5, usize::from(slot < 10)) };
    let context = next_request(&mut s, id);
    respond(&mut s, context, &Vec::from_iter((0..1_000).map(backlog)));
    let mut context = next_request(&mut s, id);
    assert_eq!(order(&mut context), Vec::from_iter(10..94));
    assert_eq!(order(&mut context), Vec::from_iter((10..1_000).chain(0..10)));
}

#[test]
fn a_new_session_takes_its_room_from_the_last_fetches() {
    let mut s = FetchSessions { partitions_max: 10, ..FetchSessions::new(9) };
    s.update_holdings(0);
    s.last_fetches.keep(server::ConnectionId(0), SessionPartitions::new(named(&[0, 1])), 0);
    assert!(s.last_fetches.used() > 0);

    assert_eq!(opened(&mut s, &Vec::from_iter(0..9)), 77);
    assert_eq!(s.last_fetches.used(), 0);
}
