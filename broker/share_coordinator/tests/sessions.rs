//! The life cycle of share sessions.

use std::sync::Arc;

use limiter::{Holder, Pool, Requester};
use share_coordinator::*;

fn sessions(slots: usize) -> ShareSessions<i32> {
    ShareSessions::new(Pool::of_items(slots), Pool::of_items(100))
}

fn key(member: &str) -> (Arc<str>, Arc<str>) {
    ("g".into(), member.into())
}

fn partitions(indexes: impl IntoIterator<Item = i32>) -> Vec<PartitionKey> {
    indexes.into_iter().map(|index| PartitionKey { topic_id: [1; 16], index }).collect()
}

#[test]
fn every_request_takes_the_next_epoch_and_rotates_the_partitions() {
    let (mut sessions, a) = (sessions(1), key("a"));
    assert_eq!(sessions.fetch(&a, 1, vec![], &[]), Err(SessionError::NotFound));
    let opened = sessions.open(a.clone(), 7, partitions([0, 1]), Holder::default()).unwrap();
    assert_eq!((opened.partitions, opened.added.len()), (partitions([0, 1]), 2));
    let fetch = sessions.fetch(&a, 1, partitions([1, 2, 3]), &partitions([0])).unwrap();
    assert_eq!(fetch.partitions, partitions([2, 3, 1]));
    assert_eq!(Vec::from_iter(fetch.added), partitions([2, 3]));
    assert_eq!(sessions.acknowledge(&a, 1), Err(SessionError::InvalidEpoch));
    assert_eq!(sessions.acknowledge(&a, INITIAL_EPOCH), Err(SessionError::InvalidEpoch));
    assert_eq!(sessions.acknowledge(&a, 2), Ok(()));
    assert_eq!(sessions.acknowledge(&a, FINAL_EPOCH), Ok(()));
    assert_eq!(sessions.close(&a).map(Vec::from_iter), Some(partitions([1, 2, 3])));
    assert_eq!(sessions.acknowledge(&a, FINAL_EPOCH), Err(SessionError::NotFound));
}

#[test]
fn a_full_cache_admits_only_replacements_which_survive_the_old_connection() {
    let mut sessions = sessions(1);
    sessions.open(key("a"), 7, vec![], Holder::default()).unwrap();
    assert_eq!(
        sessions.open(key("b"), 8, vec![], Holder::default()),
        Err(SessionError::LimitReached)
    );
    sessions.open(key("a"), 9, vec![], Holder::default()).unwrap();
    assert_eq!((sessions.close_all_of(&7), sessions.count()), (vec![], 1));
    assert_eq!(sessions.close_all_of(&9), [(key("a"), Default::default())]);
    let too_many = partitions(0..101);
    assert_eq!(
        sessions.open(key("b"), 8, too_many, Holder::default()),
        Err(SessionError::LimitReached)
    );
    assert_eq!(sessions.count(), 0);
}

#[test]
fn a_full_cache_has_room_for_another_group() {
    let mut sessions = sessions(64);
    let mut opens = |group: &str, member: i32| {
        let key = (group.into(), member.to_string().into());
        sessions.open(key, 7, vec![], Requester::default().holder_of(group)).is_ok()
    };
    assert_eq!((0..99).filter(|member| opens("g", *member)).count(), 64);
    assert!(opens("other", 0));
}
