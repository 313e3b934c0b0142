//! The life cycle of share sessions.

use std::sync::Arc;

use share_coordinator::*;

fn key(member: &str) -> (Arc<str>, Arc<str>) {
    ("g".into(), member.into())
}

fn partitions(indexes: impl IntoIterator<Item = i32>) -> Vec<PartitionKey> {
    indexes.into_iter().map(|index| PartitionKey { topic_id: [1; 16], index }).collect()
}

#[test]
fn every_request_takes_the_next_epoch_and_rotates_the_partitions() {
    let (mut sessions, a) = (ShareSessions::default(), key("a"));
    assert_eq!(sessions.fetch(&a, 1, vec![], &[]), Err(SessionError::NotFound));
    let opened = sessions.open(a.clone(), 7, partitions([0, 1]), 10).unwrap();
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
    let mut sessions = ShareSessions::default();
    sessions.open(key("a"), 7, vec![], 1).unwrap();
    assert_eq!(sessions.open(key("b"), 8, vec![], 1), Err(SessionError::LimitReached));
    sessions.open(key("a"), 9, vec![], 0).unwrap();
    assert_eq!((sessions.close_all_of(&7), sessions.count()), (vec![], 1));
    assert_eq!(sessions.close_all_of(&9), [(key("a"), Default::default())]);
    let too_many = partitions(0..1_000_001);
    assert_eq!(sessions.open(key("b"), 8, too_many, 1), Err(SessionError::LimitReached));
    assert_eq!(sessions.count(), 0);
}
