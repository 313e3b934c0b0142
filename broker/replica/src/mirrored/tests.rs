//! Mirrored appends on one shard: gaps, retries, log starts, transactions and promotion.

use std::time::Duration;

use bytes::Bytes;
use metadata::{
    FormatVersion, LeaderEpoch, MetadataRecord, MirrorWriter, Offset, OriginRecord, PartitionId,
};
use record::{BatchBuilder, EndTxnMarker, ProducerFields};

use crate::acks::append_error::AppendError;
use crate::fixture::{Bench, TOPIC, on_a_shard};
use crate::mirrored::part::{MirroredAppend, MirroredAppendError};
use crate::read::part::{Read, ReadLimits, ReadPart};
use crate::transactions::mirrored::abort_mirrored_transactions;

const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };

async fn begin(bench: &Bench) {
    let begin =
        OriginRecord::Begin { topic: TOPIC, writer: MirrorWriter::Client, source: "s".into() };
    let finalize = MetadataRecord::FinalizeFormat { version: FormatVersion::V5 };
    bench.change(&[finalize, MetadataRecord::Origin(begin)]).await;
}

async fn promote(bench: &Bench) {
    bench.change(&[MetadataRecord::Origin(OriginRecord::Promote { topic: TOPIC })]).await;
}

/// Two records of producer 7, with sequences 0 and 1.
fn batch(offset: i64, is_transactional: bool) -> Vec<u8> {
    let producer = ProducerFields { producer_id: 7, producer_epoch: 3, base_sequence: 0 };
    let builder = BatchBuilder::new().base_offset(offset).leader_epoch(40).producer(producer);
    let mut builder = builder.transactional(is_transactional);
    (0..2).for_each(|_| builder.push(1_000, Some(b"k"), Some(b"v"), &[]).unwrap());
    builder.finish().unwrap().to_vec()
}

fn marker(offset: i64, commit: bool) -> Vec<u8> {
    let mut batch = EndTxnMarker { commit, coordinator_epoch: 9 }.batch(7, 3, 1_000).unwrap();
    record::stamp(&mut batch, offset, 40);
    batch
}

async fn copy(
    bench: &Bench,
    expected_end: i64,
    batches: &[Vec<u8>],
    (log_start, end): (i64, i64),
) -> Result<i64, MirroredAppendError> {
    let batches = Bytes::from(batches.concat());
    let append = async {
        let appender = &bench.shard.mirrored;
        let append = MirroredAppend { partition: ID, expected_end, batches, log_start, end };
        let placed = appender.place(append).await?;
        let end = placed.end;
        appender.committed(placed, Duration::from_secs(60)).await.map(|()| end)
    };
    bench.run_with(append).await
}

async fn read(bench: &Bench, offset: i64) -> Read {
    let part = ReadPart {
        slot: 0,
        partition: ID,
        offset: Offset(offset),
        bytes_max: Some(1 << 20),
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        preferred: None,
    };
    let limits = ReadLimits {
        bytes_max: 1 << 20,
        bytes_min: 0,
        read_committed: true,
        from_any_replica: false,
        deadline: runtime::time::Instant::now(),
    };
    bench.shard.reader.read_parts(&[part], &limits).await.remove(0).1.unwrap()
}

fn base_offsets(read: &Read) -> Vec<i64> {
    record::batches(&read.records.concat()).map(|it| it.unwrap().header.base_offset).collect()
}

#[test]
fn a_copy_keeps_offsets_across_gaps_and_consumers_get_no_empty_batches() {
    on_a_shard(|bench| async move {
        begin(&bench).await;
        let far = 5_000_000_000;
        let batches = [batch(far, false), batch(far + 10, false)];
        assert_eq!(copy(&bench, 0, &batches, (far + 1, far + 20)).await.unwrap(), far + 20);
        let cached = read(&bench, far + 1).await;
        assert_eq!((cached.log_start_offset.0, cached.high_watermark.0), (far + 1, far + 20));
        assert_eq!(base_offsets(&cached), [far, far + 10]);
        bench.shard.flusher.flush().await.unwrap();
        assert_eq!(bench.shard.partitions.get(ID).unwrap().log.end_offset(), far + 20);
    });
}

#[test]
fn a_repeated_copy_reports_the_log_end_and_a_resumed_one_skips_what_is_stored() {
    on_a_shard(|bench| async move {
        begin(&bench).await;
        assert_eq!(copy(&bench, 0, &[batch(0, false)], (0, 3)).await.unwrap(), 3);
        let repeated = copy(&bench, 0, &[batch(0, false)], (0, 0)).await.unwrap_err();
        assert_eq!(repeated.to_string(), "the log ends at offset 3");
        assert_eq!(copy(&bench, 3, &[batch(0, false), batch(2, false)], (0, 0)).await.unwrap(), 4);
        assert_eq!(base_offsets(&read(&bench, 0).await), [0, 3]);
        let unordered = copy(&bench, 4, &[batch(8, false), batch(4, false)], (0, 0)).await;
        assert!(matches!(unordered, Err(MirroredAppendError::Batch(_))), "{unordered:?}");
        let distant = copy(&bench, 4, &[], (i64::MAX, 0)).await;
        assert!(matches!(distant, Err(MirroredAppendError::GapTooLarge { .. })), "{distant:?}");
        assert_eq!(bench.shard.mirrored.position(ID).unwrap().log_end, 4);
    });
}

#[test]
fn promotion_admits_a_producer_with_a_copied_id_and_aborts_open_transactions() {
    on_a_shard(|bench| async move {
        begin(&bench).await;
        let batches = [batch(0, false), batch(2, true), marker(4, false), batch(5, true)];
        copy(&bench, 0, &batches, (0, 0)).await.unwrap();
        assert!(matches!(bench.append_sequence(0).await, Err(AppendError::ReadOnly)));
        bench
            .run_with(abort_mirrored_transactions(
                &bench.shard.partitions,
                &bench.shard.transactions,
            ))
            .await;
        assert_eq!(read(&bench, 0).await.last_stable_offset.0, 5, "it may still be committed");

        promote(&bench).await;
        assert!(matches!(copy(&bench, 7, &[], (0, 0)).await, Err(MirroredAppendError::Writable)));
        assert_eq!(bench.append_sequence(0).await.unwrap(), 7, "neither fenced nor a duplicate");
        bench
            .run_with(abort_mirrored_transactions(
                &bench.shard.partitions,
                &bench.shard.transactions,
            ))
            .await;
        let read = read(&bench, 0).await;
        let aborted: Vec<_> =
            read.aborted.iter().map(|it| (it.first_offset, it.last_offset)).collect();
        assert_eq!((read.last_stable_offset.0, aborted), (9, vec![(2, 4), (5, 8)]));
    });
}
