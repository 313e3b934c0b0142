//! Tests of reads from segments, and of those that the replica's own files cannot serve.

use std::rc::{Rc, Weak};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use local_store::log::{
    AbortedTransaction, LostRange, ReadBatches, ReadRequest, ResumePoint, keep_batches,
};
use metadata::{
    ConfigChange, ConfigResource, FormatVersion, LeaderEpoch, MetadataRecord, Offset, PartitionId,
};
use partition::SourceOffsets;
use record::{BatchHeader, EndTxnMarker};
use runtime::time::Instant;

use crate::fixture::{Bench, MIB, TOPIC, evict_cache, log_of, on_a_shard, transactional_batch};
use crate::read::fallback::ReadFallback;
use crate::read::found_offset::LookupError;
use crate::read::part::{AbortQuery, ReadError, ReadLimits, ReadPart};
use crate::read::prefetch::PrefetchWindow;
use crate::without_records;

const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };

/// Has [`transactional_batch`], and lists no abort, like a replica that has compacted it away.
struct OtherReplica;

impl ReadFallback for OtherReplica {
    fn read(
        &self,
        _: PartitionId,
        _: ReadRequest,
        _: ReadError,
    ) -> LocalBoxFuture<'_, Result<ReadBatches, ReadError>> {
        Box::pin(async { Ok(ReadBatches { bytes: transactional_batch(), next_offset: 1 }) })
    }

    fn aborted(
        &self,
        _: PartitionId,
        _: AbortQuery,
        _: ReadError,
    ) -> LocalBoxFuture<'_, Result<Vec<AbortedTransaction>, ReadError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn resume_points(
        &self,
        _: PartitionId,
        _: i64,
    ) -> LocalBoxFuture<'_, Result<Vec<ResumePoint>, ReadError>> {
        Box::pin(async { Err(ReadError::Storage) })
    }
}

/// Stores `first` at offset 0, and an abort marker at 5. The offsets between may be lost.
async fn store(bench: &Bench, first: Bytes, has_loss: bool) {
    let partition = bench.shard.partitions.get(ID).unwrap();
    let parsed = |batch: Bytes| (BatchHeader::parse(&batch).unwrap(), batch);
    let mut marker = EndTxnMarker { commit: false, coordinator_epoch: 0 }.batch(7, 0, 0).unwrap();
    record::stamp(&mut marker, 5, 0);
    let log = bench.shard.log_locks.lock(&partition).await.unwrap();
    log.append(vec![parsed(first)], &[]).await.unwrap();
    let gap = parsed(without_records(1, 4, 0));
    match has_loss {
        true => assert!(log.append_missing(&gap.0).await.unwrap()),
        false => drop(log.append(vec![gap], &[]).await.unwrap()),
    }
    log.append(vec![parsed(marker.into())], &[]).await.unwrap();
}

/// The bytes that a fetch from offset 0 returns, with this cleanup policy.
async fn fetch(bench: &Bench, policy: &str, read_committed: bool) -> Result<usize, ReadError> {
    let changes = vec![ConfigChange { key: "cleanup.policy".into(), value: Some(policy.into()) }];
    let resource = ConfigResource::Topic(TOPIC);
    bench.change(&[MetadataRecord::AlterConfig { resource, changes }]).await;
    read(bench, 1, MIB, read_committed).await.remove(0)
}

/// The bytes that each of the first `partitions` returns from offset 0.
async fn read(
    bench: &Bench,
    partitions: i32,
    bytes_max: usize,
    read_committed: bool,
) -> Vec<Result<usize, ReadError>> {
    let (parts, limits) = request(partitions, bytes_max, read_committed);
    let results = bench.shard.reader.read_parts(&parts, &limits).await;
    results.into_iter().map(|(_, result)| result.map(|read| read.bytes)).collect()
}

fn request(partitions: i32, bytes_max: usize, read_committed: bool) -> (Vec<ReadPart>, ReadLimits) {
    let part = |index| ReadPart {
        slot: index as u32,
        partition: PartitionId { index, ..ID },
        offset: Offset(0),
        bytes_max: Some(MIB),
        current_leader_epoch: LeaderEpoch(-1),
        last_fetched_epoch: LeaderEpoch(-1),
        preferred: None,
    };
    let limits = ReadLimits {
        bytes_max,
        bytes_min: 0,
        read_committed,
        from_any_replica: false,
        deadline: Instant::now(),
    };
    (Vec::from_iter((0..partitions).map(part)), limits)
}

fn add_other_replica(bench: &Bench) -> Rc<OtherReplica> {
    let other = Rc::new(OtherReplica);
    bench.shard.read_fallback.set(Rc::downgrade(&other) as Weak<dyn ReadFallback>);
    other
}

#[test]
fn a_blank_batch_is_never_served_and_a_stray_replaces_it_unless_tombstones_are_purged() {
    on_a_shard(|bench| async move {
        let (shard, partition) = (&bench.shard, bench.shard.partitions.get(ID).unwrap());
        let mut blank = transactional_batch().to_vec();
        blank[record::layout::BATCH_OVERHEAD..].fill(0);
        shard
            .observers
            .records_lost(&partition, LostRange::of(&BatchHeader::parse(&blank).unwrap()));
        shard.applier.apply_outside_raft(&partition, blank.into());
        for expected in [ReadError::Storage, ReadError::Corrupt] {
            assert_eq!(fetch(&bench, "delete", false).await, Err(expected));
            for timestamp in [0, crate::timestamp::MAX] {
                let found = shard.lookups.list_offset(ID, timestamp, LeaderEpoch(-1), false).await;
                assert!(matches!(found, Err(LookupError::Storage)), "{timestamp}: {found:?}");
            }
            shard.flusher.flush().await.unwrap();
        }
        let strays = [("t-0", [9; 16], false), ("t-1", TOPIC.0, false), ("t-0", TOPIC.0, true)];
        for (name, topic, is_own) in strays {
            let dir = partition.dir().with_file_name(name);
            keep_batches(&shard.log_store, &dir, topic, &[transactional_batch()]).await.unwrap();
            let expected = is_own.then_some(transactional_batch().len()).ok_or(ReadError::Corrupt);
            assert_eq!(fetch(&bench, "delete", false).await, expected);
        }
        partition.advance_purge(|purge| purge.inherit(SourceOffsets { compacted: 1, purged: 1 }));
        assert_eq!(fetch(&bench, "delete", false).await, Err(ReadError::Corrupt));
    });
}

#[test]
fn a_compacted_replica_takes_no_outcomes_from_another_one() {
    on_a_shard(|bench| async move {
        let _other = add_other_replica(&bench);
        store(&bench, transactional_batch(), true).await;
        assert_eq!(fetch(&bench, "delete", true).await, Ok(transactional_batch().len()));
        assert_eq!(fetch(&bench, "compact", true).await, Err(ReadError::Storage));
    });
}

#[test]
fn a_compacted_replica_does_not_apply_its_index_to_the_batches_of_another_one() {
    on_a_shard(|bench| async move {
        let _other = add_other_replica(&bench);
        store(&bench, without_records(0, 1, 0), false).await;
        let log = log_of(&bench.shard.partitions.get(ID).unwrap());
        assert_eq!(log.aborted_transactions(0, 6).await.unwrap(), []);
        let segment = log.dir().join("00000000000000000000.log");
        runtime::fs::write_atomic(&segment, &vec![1; log.bytes() as usize]).await.unwrap();
        log.recheck_files();
        assert_eq!(fetch(&bench, "compact", true).await, Err(ReadError::Storage));
        assert_eq!(fetch(&bench, "compact", false).await, Ok(transactional_batch().len()));
    });
}

#[test]
fn a_compacted_replica_gives_no_outcomes_for_the_batches_of_another_one() {
    on_a_shard(|bench| async move {
        store(&bench, without_records(0, 1, 0), false).await;
        let ask = async |must_be_stable| {
            let query = AbortQuery { offsets: 0..1, must_be_stable };
            bench.shard.aborts.for_peer(ID, &query).await
        };
        assert_eq!(ask(true).await, Ok(Vec::new()));
        fetch(&bench, "compact", false).await.unwrap();
        assert_eq!((ask(true).await, ask(false).await), (Err(ReadError::Storage), Ok(Vec::new())));
    });
}

#[test]
fn a_lookup_whose_index_rebuild_waits_for_an_extent_requests_a_flush() {
    on_a_shard(|bench| async move {
        let shard = &bench.shard;
        let partition = shard.partitions.get(ID).unwrap();
        // The active segment's transaction index lacks the abort.
        store(&bench, transactional_batch(), false).await;
        bench.change(&[MetadataRecord::FinalizeFormat { version: FormatVersion::V6 }]).await;
        bench.write_value(0, 1_000, &vec![0; MIB / 2]).await;
        assert_eq!(shard.shard.metrics.produce_extents.get(), 1);

        // The fixture has no flush task, so the test consumes the wakeup from the first write.
        let take_wakeup = || shard.backlog.wait_until_flush_due().now_or_never().is_some();
        take_wakeup();
        assert!(!take_wakeup());

        let query = AbortQuery { offsets: 0..1, must_be_stable: true };
        assert_eq!(shard.aborts.in_replica(&partition, &query).await, Err(ReadError::Storage));
        assert!(take_wakeup(), "lookups fail until the checkpoint interval ends");

        shard.flusher.flush().await.unwrap();
        let found = shard.aborts.in_replica(&partition, &query).await.unwrap();
        let offsets: Vec<_> = found.iter().map(|it| (it.first_offset, it.last_offset)).collect();
        assert_eq!(offsets, [(0, 5)]);
    });
}

#[test]
fn the_tail_cache_grows_for_a_reader_that_lags_and_not_for_one_scan() {
    on_a_shard(|bench| async move {
        let partition = bench.shard.partitions.get(ID).unwrap();
        let capacity = &partition.tail.capacity;
        capacity.set_limits(30_000, MIB);
        let write_and_flush = async || {
            for _ in 0..10 {
                bench.write_value(0, 1_000, &[0; 10_000]).await;
            }
            bench.shard.flusher.flush().await.unwrap();
            partition.tail.get()
        };
        assert!(write_and_flush().await <= 30_000);

        // Without further writes, the cache has nothing to fill more room with.
        assert!(read(&bench, 1, MIB, false).await[0].unwrap() > 70_000);
        assert!(capacity.bytes() < 40_000);

        for _ in 0..5 {
            bench.write_value(0, 1_000, &[0; 10_000]).await;
            assert!(read(&bench, 1, 15_000, false).await[0].unwrap() > 10_000);
        }
        assert!(write_and_flush().await > 60_000);
    });
}

#[test]
fn a_read_of_batches_that_the_tail_cache_never_held_does_not_grow_it() {
    on_a_shard(|bench| async move {
        let capacity = bench.shard.partitions.get(ID).unwrap().tail.capacity.clone();
        capacity.set_limits(1_000, MIB);
        bench.write_value(1, 1_000, &[0; 10_000]).await;
        store(&bench, transactional_batch(), false).await;

        assert!(read(&bench, 1, MIB, false).await[0].unwrap() > 0);
        assert_eq!(capacity.bytes(), 1_000);
    });
}

#[test]
fn a_fetch_loads_its_partitions_together_if_they_fit_its_response() {
    on_a_shard(|bench| async move {
        for index in [0, 1] {
            bench.write_value(index, 1_000, &[0; 10_000]).await;
        }
        bench.shard.flusher.flush().await.unwrap();
        bench.shard.partitions.owned().iter().for_each(|partition| evict_cache(partition));
        let bytes = log_of(&bench.shard.partitions.get(ID).unwrap()).bytes() as usize;
        let cache = &bench.shard.log_store.read_cache;
        assert_eq!(read(&bench, 2, bytes, false).await, [Ok(bytes), Ok(0)]);
        assert!((bytes..2 * bytes).contains(&cache.bytes()));

        cache.shrink_to(0).await;
        let (parts, limits) = request(2, MIB, false);
        PrefetchWindow::default().fill(&bench.shard.partitions, &parts, &limits, MIB).await;
        bench.run_until(|| cache.bytes() >= 2 * bytes).await;
        assert_eq!(read(&bench, 2, MIB, false).await, [Ok(bytes), Ok(bytes)]);
    });
}

#[test]
fn a_subscription_learns_of_offsets_that_change_without_a_raft_entry() {
    on_a_shard(|bench| async move {
        let partition = bench.shard.partitions.get(ID).unwrap();
        let mut subscription = bench.shard.subscriptions.open();
        let handle = subscription.extend_to([].into_iter());

        bench.shard.subscriptions.subscribe(&handle, [ID]);
        store(&bench, transactional_batch(), true).await;
        assert_eq!(subscription.take_changes()[..], [ID], "copied batches");

        bench.shard.subscriptions.subscribe(&handle, [ID]);
        partition.follow_log_start();
        assert!(subscription.take_changes().is_empty(), "nothing has changed");

        log_of(&partition).delete_before(1);
        partition.follow_log_start();
        assert_eq!(subscription.take_changes()[..], [ID], "retention");
    });
}
