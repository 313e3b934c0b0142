//! Tests of producer state: duplicates, fences, the undo log and snapshots.

use record::{BatchBuilder, EndTxnMarker, ProducerFields};

use super::*;

const APPEND: Result<SequenceCheck, SequenceError> = Ok(SequenceCheck::Append);

/// A batch of one record.
fn batch(producer_id: i64, producer_epoch: i16, base_sequence: i32, offset: i64) -> BatchHeader {
    build(ProducerFields { producer_id, producer_epoch, base_sequence }, offset, false)
}

fn transactional(producer_epoch: i16, base_sequence: i32, offset: i64) -> BatchHeader {
    build(ProducerFields { producer_id: 1, producer_epoch, base_sequence }, offset, true)
}

fn build(producer: ProducerFields, offset: i64, transactional: bool) -> BatchHeader {
    let mut batch =
        BatchBuilder::new().producer(producer).base_offset(offset).transactional(transactional);
    batch.push(1_000, None, None, &[]).unwrap();
    BatchHeader::parse(batch.finish().unwrap()).unwrap()
}

fn marker(epoch: i16, base_offset: i64) -> BatchHeader {
    let batch = EndTxnMarker { commit: true, coordinator_epoch: 0 }.batch(1, epoch, 2_000);
    BatchHeader { base_offset, ..BatchHeader::parse(&batch.unwrap()).unwrap() }
}

fn duplicate_of(states: &ProducerStates, batch: BatchHeader) -> Option<i64> {
    match states.check(&batch) {
        Ok(SequenceCheck::Duplicate(original)) => Some(original.base_offset),
        _ => None,
    }
}

fn expected_sequence(states: &ProducerStates, batch: BatchHeader) -> Option<i32> {
    match states.check(&batch) {
        Err(SequenceError::OutOfOrder { expected, .. }) => Some(expected),
        _ => None,
    }
}

#[test]
fn the_last_five_batches_are_recognised_and_an_older_one_is_out_of_order() {
    let mut s = ProducerStates::default();
    for i in 0..6 {
        let next = batch(1, 0, i, i.into());
        assert_eq!(s.check(&next), APPEND);
        s.append(&next, i.into(), 0);
    }
    for i in 1..6 {
        assert_eq!(duplicate_of(&s, batch(1, 0, i, 0)), Some(i.into()));
    }
    assert_eq!([0, 7].map(|i| expected_sequence(&s, batch(1, 0, i, 0))), [Some(6); 2]);
}

#[test]
fn a_new_epoch_starts_at_zero_and_fences_the_old_one() {
    let mut s = ProducerStates::default();
    s.append(&batch(1, 3, 10, 0), 1, 0);
    assert_eq!(expected_sequence(&s, batch(1, 4, 5, 0)), Some(0));
    assert_eq!(s.check(&batch(1, 4, 0, 0)), APPEND);
    s.append(&batch(1, 4, 0, 1), 1, 0);
    let stale = s.check(&batch(1, 3, 11, 0));
    assert!(matches!(stale, Err(SequenceError::StaleEpoch { known: 4, .. })));
}

#[test]
fn an_unknown_producer_may_start_anywhere_and_sequences_wrap() {
    let mut s = ProducerStates::default();
    assert_eq!(s.check(&batch(9, 0, i32::MAX, 0)), APPEND);
    s.append(&batch(9, 0, i32::MAX, 0), 0, 0);
    assert_eq!(s.check(&batch(9, 0, 0, 0)), APPEND);
}

#[test]
fn a_snapshot_omits_uncommitted_batches() {
    let mut s = ProducerStates::default();
    for next in [batch(1, 0, 0, 0), batch(1, 0, 1, 1), batch(2, 0, 0, 2)] {
        s.append(&next, 1, 0);
    }
    let back = ProducerStates::restore(&s.snapshot(1), 7).unwrap();
    assert_eq!(back.len(), 1);
    assert_eq!(back.check(&batch(1, 0, 1, 0)), APPEND);
    assert_eq!(duplicate_of(&back, batch(1, 0, 0, 0)), Some(0));
}

#[test]
fn a_snapshot_without_transactions_has_the_released_format() {
    let mut s = ProducerStates::default();
    s.append(&batch(1, 2, 3, 4), 5, 6);
    assert_eq!(s.snapshot(5), [1, 2, 4, 12, 1, 6, 6, 8, 8, 0xd0, 0x0f]);
}

#[test]
fn an_uncommitted_epoch_bump_does_not_erase_committed_batches() {
    let mut s = ProducerStates::default();
    s.append(&batch(1, 0, 0, 0), 0, 0);
    s.append(&batch(1, 1, 0, 1), 1, 0);
    let lost = MissingBatch { producer_id: 1, epoch: 1, first_sequence: 0 };
    assert_eq!(s.forget_from(1), [lost]);
    assert_eq!(duplicate_of(&s, batch(1, 0, 0, 0)), Some(0));
}

#[test]
fn undoing_and_snapshots_both_give_the_state_at_any_earlier_offset() {
    let log = [
        transactional(0, 0, 0),
        transactional(0, 1, 1),
        marker(0, 2),
        transactional(0, 2, 3),
        marker(1, 4),
        marker(1, 5),
        transactional(1, 0, 6),
        marker(2, 7),
    ];
    let replay = |batches: &[BatchHeader]| {
        let mut s = ProducerStates::default();
        for batch in batches {
            match batch.is_control() {
                true => s.end_transaction(batch, batch.base_offset as i32, false, 0),
                false => s.append(batch, 0, 0),
            }
        }
        s
    };
    for end in 0..=log.len() {
        let (expected, mut undone) = (replay(&log[..end]), replay(&log));
        undone.release_undo(end as i64);
        let restored = ProducerStates::restore(&undone.snapshot(end as i64), 0).unwrap();
        undone.forget_from(end as i64);
        let mut stored = expected.get(1).cloned();
        if let Some(txn) = stored.as_mut().and_then(|it| it.txn.as_mut()) {
            // The markers before a snapshot are committed, so their position is not stored.
            txn.marker_end = 0;
        }
        assert_eq!(restored.get(1), stored.as_ref(), "snapshot at {end}");
        assert_eq!(undone.get(1), expected.get(1), "undone to {end}");
    }
}

#[test]
fn a_marker_fences_older_epochs_and_older_coordinators() {
    let mut s = ProducerStates::default();
    s.append(&transactional(0, 0, 0), 0, 0);
    s.end_transaction(&marker(1, 1), 5, false, 0);
    assert!(matches!(s.check(&transactional(0, 1, 0)), Err(SequenceError::StaleEpoch { .. })));
    assert_eq!(expected_sequence(&s, transactional(1, 1, 0)), Some(0));
    let check = |s: &ProducerStates, epoch, coordinator_epoch, bumps| {
        s.get(1).unwrap().check_marker(&marker(epoch, 0), coordinator_epoch, bumps)
    };
    assert_eq!(check(&s, 1, 5, true), Ok(()), "a retry");
    assert_eq!(check(&s, 1, 4, true), Err(SequenceError::StaleCoordinator { known: 5, found: 4 }));
    assert!(matches!(check(&s, 0, 5, false), Err(SequenceError::StaleEpoch { .. })));
    s.append(&transactional(1, 0, 2), 0, 0);
    assert!(matches!(check(&s, 1, 5, true), Err(SequenceError::StaleEpoch { .. })), "too late");
    assert_eq!((check(&s, 1, 5, false), check(&s, 2, 5, true)), (Ok(()), Ok(())));
}

#[test]
fn eviction_keeps_open_transactions_and_fences() {
    let mut s = ProducerStates::default();
    s.append(&transactional(0, 0, 0), 0, 100);
    s.expire(i64::MAX);
    assert_eq!((s.keep_latest(0), s.open_transactions().collect()), (0, vec![(1, 0)]));
    s.end_transaction(&marker(1, 1), 0, false, 100);
    assert_eq!((s.evict(i64::MAX), s.len()), (1, 0));
    let mut s = ProducerStates::restore(&s.snapshot(2), 100).unwrap();
    assert!(matches!(s.check(&transactional(0, 1, 0)), Err(SequenceError::StaleEpoch { .. })));
    s.expire(101);
    assert!(s.is_empty());
}

#[test]
fn every_producer_is_described_by_its_newest_epoch_and_last_batch() {
    let mut s = ProducerStates::default();
    s.append(&batch(7, 0, 2, 0), 0, 0);
    s.end_transaction(&marker(1, 1), 3, false, 0);
    let fence = ActiveProducer {
        producer_id: 1,
        epoch: 1,
        last_sequence: -1,
        last_timestamp: 2_000,
        coordinator_epoch: 3,
        transaction_start: None,
    };
    let wrote = ActiveProducer { last_sequence: 0, last_timestamp: 1_000, ..fence };
    let idempotent = ActiveProducer {
        producer_id: 7,
        epoch: 0,
        last_sequence: 2,
        coordinator_epoch: -1,
        ..wrote
    };
    assert_eq!(s.active(), [fence, idempotent]);
    s.append(&transactional(1, 0, 2), 0, 0);
    assert_eq!(s.active()[0], ActiveProducer { transaction_start: Some(2), ..wrote });
}

#[test]
fn a_partition_recognises_a_retry_however_many_producers_followed() {
    let (mut s, first) = (ProducerStates::default(), batch(0, 0, 0, 0));
    for id in 0..60_000 {
        s.append(&BatchHeader { producer_id: id, base_offset: id, ..first }, id, id);
    }
    assert_eq!(duplicate_of(&s, first), Some(0));
}

#[test]
fn the_producers_latest_in_the_log_are_kept() {
    let mut s = ProducerStates::default();
    for (offset, id) in (0..).zip([7, 3, 9]) {
        s.append(&batch(id, 0, 0, offset), offset, 0);
    }
    s.append(&batch(7, 0, 1, 3), 3, 0);
    assert_eq!((s.keep_latest(3), s.keep_latest(2)), (0, 1));
    assert!(s.knows(7) && s.knows(9));
}

#[test]
fn restored_producers_keep_their_age_and_are_never_from_the_future() {
    let mut s = ProducerStates::default();
    s.append(&batch(1, 0, 0, 0), 0, 100);
    s.append(&batch(2, 0, 0, 1), 0, 900);
    let restored = ProducerStates::restore(&s.snapshot(2), 500).unwrap();
    let mut seen_ms: Vec<i64> = restored.seen_ms().collect();
    seen_ms.sort_unstable();
    assert_eq!(seen_ms, [100, 500]);
}

#[test]
fn only_states_from_a_snapshot_count_as_restored() {
    let mut s = ProducerStates::default();
    s.append(&batch(1, 0, 0, 0), 0, 100);
    assert!(!s.is_restored_after(0));
    assert!(!ProducerStates::restore(&[], 500).unwrap().is_restored_after(0));
    let restored = ProducerStates::restore(&s.snapshot(1), 500).unwrap();
    assert_eq!([499, 500].map(|time_ms| restored.is_restored_after(time_ms)), [true, false]);
}

#[test]
fn idle_producers_expire() {
    let mut s = ProducerStates::default();
    s.append(&batch(1, 0, 0, 0), 0, 100);
    s.append(&batch(2, 0, 0, 1), 0, 200);
    s.expire(150);
    assert_eq!(s.len(), 1);
    assert!(!s.is_empty());
}

#[test]
fn a_marker_without_records_leaves_only_a_fence() {
    let mut s = ProducerStates::default();
    s.end_transaction(&marker(1, 0), 0, false, 100);
    assert_eq!(s.counts(), ProducerCounts { states: 0, fences: 1 });
    assert!(matches!(s.check(&transactional(0, 0, 0)), Err(SequenceError::StaleEpoch { .. })));
    s.forget_from(0);
    assert!(s.is_empty());
}

#[test]
fn a_dropped_fence_is_remembered_until_it_would_have_expired() {
    let mut s = ProducerStates::default();
    s.end_transaction(&marker(1, 4), 0, false, 100);
    s.release_undo(5);
    assert_eq!((s.drop_fences(100), s.dropped_marker_end()), (0, None));
    assert_eq!((s.drop_fences(101), s.dropped_marker_end()), (1, Some(5)));
    assert_eq!(s.snapshot(5), [0, 0, 0xc8, 1]);
    let mut restored = ProducerStates::restore(&s.snapshot(5), 500).unwrap();
    restored.expire(100);
    assert_eq!(restored.dropped_marker_end(), Some(0));
    restored.expire(101);
    assert_eq!((restored.dropped_marker_end(), restored.snapshot(5)), (None, vec![]));
}

#[test]
fn a_discarded_marker_does_not_invalidate_later_verifications() {
    let mut s = ProducerStates::default();
    s.end_transaction(&marker(1, 4), 0, false, 100);
    s.drop_fences(101);
    s.forget_from(4);
    assert_eq!(s.dropped_marker_end(), Some(4));
}
