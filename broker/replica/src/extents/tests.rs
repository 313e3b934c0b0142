//! Extents on one shard with real files. A shard that ends without a checkpoint stands for a crash.

use std::future::Future;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::WalReason;
use futures_util::future::{join, join_all};
use local_store::log::{LogError, ReadRequest};
use metadata::{FormatVersion, MetadataRecord, PartitionId};
use record::{BatchBuilder, ProducerFields};
use runtime::fs::{self, File, OpenOptions};

use crate::acks::append_part::{AppendPart, Origin};
use crate::extents::route::{DiskPace, SMALL_BATCHES_MIN};
use crate::fixture::{Bench, MIB, TOPIC, on_a_shard, on_a_shard_in};
use crate::partitions::partition::Partition;

const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };
const LARGE: usize = MIB / 2;

async fn finalize(bench: &Bench) {
    bench.change(&[MetadataRecord::FinalizeFormat { version: FormatVersion::V6 }]).await;
}

fn partition(bench: &Bench) -> Rc<Partition> {
    bench.shard.partitions.get(ID).unwrap()
}

fn segment(bench: &Bench) -> PathBuf {
    partition(bench).log.dir().join("00000000000000000000.log")
}

/// Pipelines batches of producer 7 with these sequences and value sizes. Returns their offsets.
async fn produce(bench: &Bench, batches: &[(i32, usize)]) -> Vec<i64> {
    let append = |&(base_sequence, bytes): &(i32, usize)| {
        let producer = ProducerFields { producer_id: 7, producer_epoch: 0, base_sequence };
        let mut batch = BatchBuilder::new().producer(producer);
        batch.push(1_000, None, Some(&vec![b'v'; bytes]), &[]).unwrap();
        let records = Bytes::copy_from_slice(batch.finish().unwrap());
        let part = AppendPart { slot: 0, partition: ID, records, missing: None };
        let origin = Origin::Client { api_version: 9, all: true, sender: crate::Sender::NODE };
        bench.shard.appender.append(vec![part], origin, Some(Duration::from_secs(600)))
    };
    let responses = bench.run_with(join_all(batches.iter().map(append))).await.concat();
    responses.into_iter().map(|(_, response)| response.unwrap().base_offset.0).collect()
}

/// Flushes, and reads the batch at an offset from the segments.
async fn stored(bench: &Bench, offset: i64) -> Result<Bytes, LogError> {
    bench.shard.flusher.flush().await.unwrap();
    let request = ReadRequest { offset, bytes_max: 1, min_one_batch: true, offset_end: i64::MAX };
    partition(bench).log.read(request).await.map(|read| read.bytes)
}

/// Runs `test` on a shard that starts after a crash with a small, a large and a small batch in its
/// WAL. The crash tore an extent that nothing refers to.
fn after_a_crash<F: Future<Output = ()> + 'static>(
    meanwhile: impl FnOnce(&std::path::Path),
    test: fn(Bench) -> F,
) {
    let dir = tempfile::tempdir().unwrap();
    on_a_shard_in(dir.path(), |bench| async move {
        finalize(&bench).await;
        for batch in [(0, 10), (1, LARGE), (2, 10)] {
            produce(&bench, &[batch]).await;
        }
        assert_eq!(bench.shard.shard.metrics.produce_extents.get(), 1);
        let file = File::open(segment(&bench), &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        file.write_all_at(file.len().await.unwrap(), vec![0xee; 9_000].into()).await.unwrap();
    });
    meanwhile(&dir.path().join("t-0"));
    on_a_shard_in(dir.path(), test);
}

#[test]
fn large_batches_bypass_the_wal_in_order_and_only_from_format_version_6_on() {
    on_a_shard(|bench| async move {
        let metrics = &bench.shard.shard.metrics;
        assert_eq!(produce(&bench, &[(0, LARGE)]).await, [0]);
        assert_eq!(metrics.produce_extents.get(), 0);
        finalize(&bench).await;
        let wal_bytes = bench.shard.wal.durable_end().offset;
        let batches = [(1, 10), (2, LARGE), (3, 10), (2, LARGE), (4, LARGE)];
        assert_eq!(produce(&bench, &batches).await, [1, 2, 3, 2, 4]);
        assert!(bench.shard.wal.durable_end().offset - wal_bytes < LARGE as u64 / 8);
        assert!(metrics.produce_extent_bytes.get() > 2 * LARGE as u64);
        assert_eq!(partition(&bench).log.end_offset(), 0, "the log takes them at the flush");

        let cached = partition(&bench).state.borrow().tail().batches_from(0);
        for (offset, batch) in (0..).zip(&cached) {
            assert_eq!(stored(&bench, offset).await.unwrap(), batch);
        }
        assert_eq!(fs::read(segment(&bench)).await.unwrap(), cached.concat());
        assert_eq!(partition(&bench).log.synced_state().end_offset, 5);
    });
}

#[test]
fn a_flush_adds_extents_to_the_synced_state_and_only_a_checkpoint_their_index() {
    on_a_shard(|bench| async move {
        finalize(&bench).await;
        let log = partition(&bench).log.clone();
        let index = segment(&bench).with_extension("index");
        produce(&bench, &[(0, LARGE), (1, LARGE)]).await;

        bench.shard.flusher.flush().await.unwrap();
        let synced = log.synced_state();
        assert_eq!((synced.end_offset, synced.active.index_bytes), (2, 0));
        assert_eq!(fs::read(&index).await.unwrap().len(), 8, "the entry is in the page cache");

        bench.run_with(bench.shard.checkpointer.checkpoint_now()).await.unwrap();
        assert_eq!(log.synced_state().active.index_bytes, 8);
        assert_eq!(fs::read(&index).await.unwrap().len(), 8);
    });
}

#[test]
fn a_flush_does_not_count_extents_as_synced_in_a_segment_that_was_removed() {
    on_a_shard(|bench| async move {
        finalize(&bench).await;
        produce(&bench, &[(0, LARGE)]).await;
        fs::remove_file(segment(&bench)).await.unwrap();
        assert!(bench.shard.flusher.flush().await.is_err());
        assert_eq!(partition(&bench).log.synced_state().end_offset, 0);
        assert_eq!(partition(&bench).state.borrow().flushed_end(), 0);
    });
}

#[test]
fn each_byte_that_takes_the_wal_is_counted_once_with_its_reason() {
    on_a_shard(|bench| async move {
        produce(&bench, &[(0, LARGE)]).await;
        finalize(&bench).await;
        for batch in [(1, 10), (1, 10), (2, LARGE)] {
            produce(&bench, &[batch]).await;
        }

        let metrics = &bench.shard.shard.metrics;
        let bytes = |reason: &WalReason| metrics.wal_route_bytes.of(*reason).get();
        let reasons = Vec::from_iter(WalReason::ALL.iter().copied().filter(|it| bytes(it) > 0));
        assert_eq!(reasons, [WalReason::SmallBatch, WalReason::FormatVersion]);
        let through_wal: u64 = reasons.iter().map(bytes).sum();
        assert_eq!(through_wal + metrics.produce_extent_bytes.get(), metrics.produce_bytes.get());
    });
}

#[test]
fn a_burst_among_small_batches_goes_through_the_wal_until_it_outweighs_them() {
    on_a_shard(|bench| async move {
        finalize(&bench).await;
        let (extents, mut sequences) = (&bench.shard.shard.metrics.produce_extents, 0..);
        let mut next = |count, bytes| {
            Vec::from_iter(sequences.by_ref().take(count).map(|sequence| (sequence, bytes)))
        };
        produce(&bench, &next(SMALL_BATCHES_MIN + 10, 10)).await;
        produce(&bench, &next(2, LARGE)).await;
        assert_eq!(extents.get(), 0);
        stored(&bench, 0).await.unwrap();
        produce(&bench, &next(1, LARGE)).await;
        assert_eq!(extents.get(), 1);
    });
}

#[test]
fn a_roll_waits_for_the_extents_and_the_next_segment_for_a_checkpoint() {
    on_a_shard(|bench| async move {
        finalize(&bench).await;
        let (log, extents) =
            (partition(&bench).log.clone(), &bench.shard.shard.metrics.produce_extents);
        produce(&bench, &[(0, LARGE)]).await;
        stored(&bench, 0).await.unwrap();
        produce(&bench, &[(1, LARGE)]).await;
        log.roll().await.unwrap();
        stored(&bench, 1).await.unwrap();
        produce(&bench, &[(2, LARGE)]).await;
        stored(&bench, 2).await.unwrap();
        produce(&bench, &[(3, LARGE)]).await;
        assert_eq!(extents.get(), 2);
        assert!(bench.shard.extent_queues.state.awaits_checkpoint.get());
        bench.run_with(bench.shard.checkpointer.checkpoint_now()).await.unwrap();
        assert_eq!(log.synced_state().active.base_offset, 2);
        produce(&bench, &[(4, LARGE)]).await;
        assert_eq!(extents.get(), 3);
    });
}

#[test]
fn a_restart_keeps_referenced_batches_and_drops_an_unreferenced_tail() {
    after_a_crash(
        |_| (),
        |bench| async move {
            assert_eq!(produce(&bench, &[(1, LARGE)]).await, [1], "a retry is deduplicated");
            let cached = partition(&bench).state.borrow().tail().batches_from(0);
            assert_eq!(cached.len(), 3);
            partition(&bench).log.append(&[], &[]).await.unwrap();
            assert_eq!(fs::read(segment(&bench)).await.unwrap(), cached[..2].concat());
            assert_eq!(stored(&bench, 1).await.unwrap(), cached[1]);
            assert_eq!(fs::read(segment(&bench)).await.unwrap(), cached.concat());
        },
    );
}

#[test]
fn a_lost_extent_keeps_its_offsets_and_is_not_served() {
    after_a_crash(
        #[allow(clippy::disallowed_methods, reason = "no shard is running")]
        |dir| std::fs::remove_dir_all(dir).unwrap(),
        |bench| async move {
            bench.shard.extent_replay.finish().await.unwrap();
            assert_eq!(partition(&bench).state.borrow().tail().start(), None);
            assert!(matches!(stored(&bench, 1).await, Err(LogError::Corrupt { .. })));
            assert!(stored(&bench, 0).await.is_ok() && stored(&bench, 2).await.is_ok());
            assert_eq!(produce(&bench, &[(3, 10)]).await, [3]);
        },
    );
}

#[test]
fn a_batch_whose_extent_cannot_be_written_goes_into_the_wal() {
    on_a_shard(|bench| async move {
        finalize(&bench).await;
        fs::write_atomic(&*partition(&bench).log.dir(), b"not a directory").await.unwrap();
        assert_eq!(produce(&bench, &[(0, LARGE), (1, LARGE)]).await, [0, 1]);
        assert_eq!(bench.shard.shard.metrics.produce_extents.get(), 0);
        assert_eq!(bench.shard.extent_queues.state.queued_bytes.get(), 0);
        let metrics = &bench.shard.shard.metrics;
        let failed = metrics.wal_route_bytes.of(WalReason::WriteFailed);
        assert_eq!(failed.get(), metrics.produce_bytes.get());
    });
}

#[test]
fn a_flush_leaves_a_run_that_was_committed_after_it_began_to_the_next_one() {
    on_a_shard(|bench| async move {
        bench.write(0, 1_000).await;
        let (partition, flusher) = (partition(&bench), &bench.shard.flusher);
        let mut flush = Box::pin(flusher.flush());
        assert!(futures_util::FutureExt::now_or_never(flush.as_mut()).is_none());

        let mut batch = BatchBuilder::new().base_offset(1);
        batch.push(1_000, None, Some(b"v"), &[]).unwrap();
        let mut batch = batch.finish().unwrap().to_vec();
        record::stamp(&mut batch, 1, partition.state.borrow().leader_epoch());
        let run = [&crate::entry::run_header(partition.id, batch.len())[..], &batch].concat();
        let group = partition.state.borrow().group();
        bench.shard.raft.propose(group, raft_group::EntryKind::Inline, &run).unwrap();
        bench.run_until(|| partition.state.borrow().high_watermark() == 2).await;

        flush.await.unwrap();
        assert_eq!(partition.log.end_offset(), 1);
        flusher.flush().await.unwrap();
        assert_eq!(partition.log.synced_state().end_offset, 2);
    });
}

#[test]
fn the_detour_outlasts_a_stall_unless_the_wal_lacks_bandwidth() {
    on_a_shard(|bench| async move {
        let detour = &bench.shard.extent_queues.state.detour;
        detour.during(async { assert_eq!(detour.pace(), DiskPace::Stalled) }).await;
        detour.check_backoff(|| MIB);
        assert_eq!(detour.pace(), DiskPace::Slow);
        detour.check_backoff(|| 9 * MIB);
        assert_eq!(detour.pace(), DiskPace::Normal);
    });
}

#[test]
fn a_stalled_write_of_a_sole_replica_sends_the_replicated_partitions_to_the_wal() {
    on_a_shard(|bench| async move {
        finalize(&bench).await;
        let (log, extents) = (partition(&bench).log.clone(), &bench.shard.extent_queues.state);
        // Holds the log's lock, as a write to a stalled disk does.
        let mut stalled = log.append(&[], &[]);
        assert!(futures_util::FutureExt::now_or_never(stalled.as_mut()).is_none());
        let end_stall = async {
            let noticed = bench.run_until(|| extents.detour.pace() == DiskPace::Stalled);
            runtime::time::timeout(Duration::from_secs(30), noticed).await.expect("it is noticed");
            stalled.await.unwrap();
        };
        let (offsets, ()) = join(produce(&bench, &[(0, LARGE)]), end_stall).await;
        assert_eq!(offsets, [0]);
        assert_eq!(bench.shard.shard.metrics.produce_extents.get(), 1, "it has no other disk");
    });
}
