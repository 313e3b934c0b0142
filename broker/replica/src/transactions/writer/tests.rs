//! Tests of transactions on one shard: verification, markers and what readers see.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::Poll;

use bytes::Bytes;
use futures_util::future::join;
use metadata::{LeaderEpoch, Offset};
use record::{BatchBuilder, ProducerFields};
use runtime::time::Instant;

use super::*;
use crate::SequenceError;
use crate::fixture::{Bench, TOPIC, on_a_shard};
use crate::read::part::{Read, ReadLimits, ReadPart};

const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Sends one record of an older client to partition 0, and returns its offset.
async fn send(
    bench: &Bench,
    (producer_id, base_sequence): (i64, i32),
    verification: impl Future<Output = Result<(), VerifyError>>,
) -> Result<i64, AppendError> {
    let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence };
    let mut batch = BatchBuilder::new().producer(producer).transactional(true);
    batch.push(1_000, None, Some(b"v"), &[]).unwrap();
    let records = Bytes::copy_from_slice(batch.finish().unwrap());
    let parts = vec![AppendPart { slot: 0, partition: ID, records, missing: None }];
    let origin = Origin::Client { api_version: 11, all: true, sender: crate::Sender::NODE };
    let producer = TxnProducer { id: producer_id, epoch: 0, bumps_epoch: false };
    let verify = async |_| vec![verification.await];
    let times = crate::AppendTimes::default();
    let writer = &bench.shard.transactions;
    let append = writer.append_verified(parts, origin, Some(TIME_LIMIT), &times, producer, verify);
    let (_, result) = bench.run_with(append).await.remove(0);
    result.map(|appended| appended.base_offset.0).map_err(|rejected| rejected.error)
}

async fn begin(bench: &Bench, producer_id: i64) -> i64 {
    send(bench, (producer_id, 0), async { Ok(()) }).await.unwrap()
}

fn marker(producer_id: i64, commit: bool) -> TxnMarker {
    TxnMarker {
        producer_id,
        producer_epoch: 0,
        commit,
        coordinator_epoch: 0,
        transaction_version: 1,
    }
}

async fn end(bench: &Bench, producer_id: i64, commit: bool) {
    let write =
        bench.shard.transactions.write_markers(vec![(ID, marker(producer_id, commit))], TIME_LIMIT);
    bench.run_with(write).await.remove(0).unwrap();
}

async fn read_committed(bench: &Bench, offset: i64) -> Read {
    let part = ReadPart {
        slot: 0,
        partition: ID,
        offset: Offset(offset),
        bytes_max: Some(1 << 20),
        current_leader_epoch: LeaderEpoch(-1),
        last_fetched_epoch: LeaderEpoch(-1),
        preferred: None,
    };
    let (bytes_max, deadline) = (1 << 20, Instant::now());
    let limits = ReadLimits {
        bytes_max,
        bytes_min: 0,
        read_committed: true,
        from_any_replica: true,
        deadline,
    };
    bench.shard.reader.read_parts(&[part], &limits).await.remove(0).1.unwrap()
}

/// The last stable offset, and the producer and first offset of each aborted transaction.
async fn visible(bench: &Bench, offset: i64) -> (i64, Vec<(i64, i64)>) {
    let read = read_committed(bench, offset).await;
    (
        read.last_stable_offset.0,
        read.aborted.iter().map(|it| (it.producer_id, it.first_offset)).collect(),
    )
}

#[test]
fn the_oldest_open_transaction_holds_back_readers_and_shows_in_the_gauges() {
    on_a_shard(|bench| async move {
        bench.write(0, 1_000).await;
        assert_eq!([begin(&bench, 1).await, begin(&bench, 2).await], [1, 2]);
        end(&bench, 2, true).await;
        assert_eq!(visible(&bench, 0).await, (1, vec![]));
        assert_eq!(read_committed(&bench, 1).await.bytes, 0);
        bench.shard.transactions.update_gauges().await;
        let metrics = &bench.shard.shard.metrics;
        assert_eq!(
            (metrics.open_transactions.get(), metrics.last_stable_offset_lag_max.get()),
            (1, 3)
        );
        end(&bench, 1, false).await;
        assert_eq!(visible(&bench, 0).await, (5, vec![(1, 1)]));
    });
}

#[test]
fn a_checkpoint_has_the_transactions_that_are_open_at_the_end_of_the_segments() {
    on_a_shard(|bench| async move {
        for producer_id in 1..=3 {
            begin(&bench, producer_id).await;
        }
        end(&bench, 1, false).await;
        bench.run_with(bench.shard.flusher.flush()).await.unwrap();
        end(&bench, 2, false).await;
        let state = bench.shard.partitions.get(ID).unwrap();
        assert_eq!(
            state.state.borrow().flushed_stable_offset(),
            1,
            "the cleaner cannot see the abort"
        );
        let extra = crate::format::partition_extra::PartitionExtra::of(&state.state.borrow(), 4);
        let at_flush =
            partition::ProducerStates::restore(&extra.producers, i64::MAX).unwrap().active();
        let open: Vec<_> = at_flush.iter().map(|producer| producer.transaction_start).collect();
        assert_eq!(open, [None, Some(1), Some(2)]);
        bench.run_with(bench.shard.checkpointer.checkpoint_now()).await.unwrap();
        state.state.borrow_mut().trim_cache(5);
        state.state.borrow_mut().release_aborted(5);
        assert_eq!(state.state.borrow().transactions().listed_from(), 5);
        assert_eq!(visible(&bench, 0).await, (2, vec![(1, 0), (2, 1)]), "from the index");
    });
}

#[test]
fn the_markers_of_one_group_share_an_entry() {
    on_a_shard(|bench| async move {
        let before = bench.shard.shard.metrics.entries_committed.get();
        let markers = (0..64).map(|n| (PartitionId { index: n % 2, ..ID }, marker(n.into(), true)));
        let mut write = pin!(bench.shard.transactions.write_markers(markers.collect(), TIME_LIMIT));
        // The append may yield after a time slice, so the commit loop starts only after it.
        let appended = |index| {
            let partition = bench.shard.partitions.get(PartitionId { index, ..ID }).unwrap();
            partition.state().log_end_offset()
        };
        poll_fn(|cx| {
            assert!(write.as_mut().poll(cx).is_pending(), "a marker waits for the one before it");
            if appended(0) + appended(1) == 64 { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        assert!(bench.run_with(write).await.iter().all(Result::is_ok));
        assert_eq!(bench.shard.shard.metrics.entries_committed.get(), before + 1);
    });
}

#[test]
fn a_marker_that_overtakes_a_verification_keeps_the_batch_out() {
    on_a_shard(|bench| async move {
        let aborted_meanwhile = async {
            let markers = vec![(ID, marker(1, false))];
            bench.shard.transactions.write_markers(markers, TIME_LIMIT).await.remove(0).unwrap();
            Ok(())
        };
        let late = send(&bench, (1, 0), aborted_meanwhile).await;
        assert!(matches!(late, Err(AppendError::Sequence(SequenceError::NotVerified))), "{late:?}");
        assert_eq!(visible(&bench, 0).await, (1, vec![]));
    });
}

#[test]
fn a_verification_delays_only_its_own_producer_and_keeps_its_order() {
    on_a_shard(|bench| async move {
        let coordinator = Semaphore::new(1);
        let busy = coordinator.acquire(1).await;
        let verified = async {
            let _turn = coordinator.acquire(1).await;
            Ok(())
        };
        // The second batch finds the transaction open, or it would wait for ever.
        let mut both = pin!(join(send(&bench, (1, 0), verified), send(&bench, (1, 1), pending())));
        assert!(poll_fn(|cx| Poll::Ready(both.as_mut().poll(cx).is_pending())).await);
        assert_eq!(begin(&bench, 2).await, 0);
        drop(busy);
        let (first, second) = both.await;
        assert_eq!((first.unwrap(), second.unwrap()), (1, 2));
        assert!(bench.shard.transactions.verifications.0.borrow().is_empty());
    });
}

#[test]
fn a_batch_waits_for_its_predecessor_whose_verification_failed() {
    on_a_shard(|bench| async move {
        let first = send(&bench, (1, 0), async { Err(VerifyError::Unavailable) }).await;
        assert!(matches!(first, Err(AppendError::Unverified(VerifyError::Unavailable))));
        let second = send(&bench, (1, 1), async { Ok(()) }).await;
        assert!(matches!(second, Err(AppendError::TooEarly)), "{second:?}");
    });
}

#[test]
fn a_producer_cannot_write_outside_its_open_transaction() {
    on_a_shard(|bench| async move {
        begin(&bench, 7).await;
        let plain = bench.append_sequence(1).await;
        assert!(matches!(plain, Err(AppendError::Sequence(SequenceError::TransactionOpen))));
    });
}

#[test]
fn a_marker_that_overtakes_a_batch_stops_it_although_its_fence_is_dropped() {
    on_a_shard(|bench| async move {
        let partition = bench.shard.partitions.get(ID).unwrap();
        let verification = async {
            let writer = &bench.shard.transactions;
            writer.write_markers(vec![(ID, marker(1, false))], TIME_LIMIT).await.remove(0).unwrap();
            assert_eq!(
                partition
                    .state
                    .borrow_mut()
                    .evict_producers(partition::Eviction::FencesBefore(i64::MAX)),
                1
            );
            Ok(())
        };
        let late = send(&bench, (1, 0), verification).await;
        assert!(matches!(late, Err(AppendError::Sequence(SequenceError::NotVerified))), "{late:?}");
        assert!(bench.shard.transactions.lacks_fences(ID));
        assert_eq!(begin(&bench, 2).await, 1);
    });
}

/// Aborts a transaction as its coordinator does, and returns the end of the log.
async fn abort(bench: &Bench, producer_id: i64) -> i64 {
    let markers = vec![(ID, marker(producer_id, false))];
    let abort = bench.shard.transactions.end_transactions(markers, 1_000, TIME_LIMIT);
    bench.run_with(abort).await.remove(0).unwrap();
    bench.shard.partitions.get(ID).unwrap().state.borrow().log_end_offset()
}

#[test]
fn a_topic_that_requires_conditions_gets_only_the_markers_of_its_open_transactions() {
    on_a_shard(|bench| async move {
        begin(&bench, 1).await;
        bench.set_conditional_append("required").await;
        let rejected = send(&bench, (2, 0), async { Ok(()) }).await;
        assert!(matches!(rejected, Err(AppendError::InvalidRecord { .. })), "{rejected:?}");
        assert_eq!(abort(&bench, 2).await, 1);

        assert_eq!(abort(&bench, 1).await, 2);
        assert_eq!(visible(&bench, 0).await, (2, vec![(1, 0)]));
        assert_eq!(abort(&bench, 1).await, 2, "a repeated marker");

        bench.set_conditional_append("allowed").await;
        assert_eq!(abort(&bench, 2).await, 3);
    });
}

#[test]
fn a_batch_that_was_verified_before_an_omitted_marker_opens_no_transaction() {
    on_a_shard(|bench| async move {
        bench.set_conditional_append("required").await;
        let verification = async {
            assert_eq!(abort(&bench, 1).await, 0);
            bench.set_conditional_append("allowed").await;
            Ok(())
        };
        let late = send(&bench, (1, 0), verification).await;
        assert!(matches!(late, Err(AppendError::Sequence(SequenceError::NotVerified))), "{late:?}");
    });
}
