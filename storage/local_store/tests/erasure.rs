//! Erasing deleted records from the segment in which a log begins.

use bytes::Bytes;
use local_store::log::{Erasure, Log};
use record::{BatchBuilder, Codec, Decompressor, layout};

use crate::compacted::NOW;
use crate::model::everything;
use crate::scratch::take_image;
use crate::transactions::Writer;

async fn checkpoint(log: &Log) {
    log.mark_checkpointed(&log.sync().await.unwrap());
}

/// Erases all records before `offset`.
async fn erase(log: &Log, offset: i64) {
    let erasure = log.erase_before(offset, 0).await.unwrap();
    assert!(matches!(erasure, Erasure::Done { kept_whole: None, .. }), "{erasure:?}");
}

/// Deletes the records before `offset`, and leaves only the rewrite to do.
async fn trim(log: &Log, offset: i64) {
    log.delete_before(offset);
    assert_eq!(log.erase_before(offset, 0).await.unwrap(), Erasure::WaitsForCheckpoint);
    checkpoint(log).await;
}

/// Appends one batch with these keys.
async fn append(log: &Log, codec: Codec, keys: &[&str]) {
    let mut batch = BatchBuilder::new().base_offset(log.end_offset()).leader_epoch(0).codec(codec);
    for key in keys {
        batch.push(NOW, Some(key.as_bytes()), Some(b"v"), &[]).unwrap();
    }
    log.append(&[Bytes::copy_from_slice(batch.finish().unwrap())], &[]).await.unwrap();
}

/// The offsets and keys of all records in the first segment's file.
async fn stored_records(log: &Log) -> Vec<(i64, String)> {
    let image = take_image(&log.dir()).await;
    let mut decompressor = Decompressor::default();
    let mut stored = Vec::new();
    for batch in record::batches(&image["00000000000000000000.log"]).map(Result::unwrap) {
        batch.verify_crc().unwrap();
        let records = batch.plain_records(&mut decompressor).unwrap();
        for record in records.clone().map(Result::unwrap) {
            let key = String::from_utf8_lossy(record.key.unwrap()).into_owned();
            stored.push((records.offset_of(&record), key));
        }
    }
    stored
}

#[test]
fn a_trim_within_a_batch_erases_exactly_the_records_before_it_once_a_checkpoint_has_it() {
    runtime::block_on(async {
        for codec in [Codec::None, Codec::Lz4] {
            let writer = Writer::new();
            let log = &writer.log;
            append(log, codec, &["a", "b"]).await;
            append(log, codec, &["c", "d", "e"]).await;
            log.delete_before(3);
            for _ in 0..2 {
                assert_eq!(log.erase_before(3, 0).await.unwrap(), Erasure::WaitsForCheckpoint);
            }
            assert_eq!(stored_records(log).await.len(), 5);

            checkpoint(log).await;
            erase(log, 3).await;
            assert_eq!(stored_records(log).await, [(3, "d".to_owned()), (4, "e".to_owned())]);
            assert_eq!(log.read(everything(3)).await.unwrap().next_offset, 5);

            let rewrites = log.rewrites();
            erase(log, 3).await;
            assert_eq!(log.rewrites(), rewrites, "nothing was left to erase");

            log.delete_before(4);
            assert_eq!(log.erase_before(4, 0).await.unwrap(), Erasure::WaitsForCheckpoint);
        }
    });
}

#[test]
fn a_transaction_that_began_in_the_erased_records_stays_aborted() {
    runtime::block_on(async {
        let mut writer = Writer::new();
        writer.record(1, "erased").await;
        writer.record(2, "erased with its marker").await;
        writer.end(2, false).await;
        writer.record(1, "aborted").await;
        writer.end(1, false).await;
        writer.log.delete_before(3);
        writer.fill().await;

        erase(&writer.log, 3).await;
        assert_eq!(stored_records(&writer.log).await[0], (3, "aborted".to_owned()));
        let expected = writer.written.aborted[1..].to_vec();
        assert_eq!(writer.log.aborted_transactions(3, 5).await.unwrap(), expected);

        writer.restart_after(|_| ()).await;
        assert_eq!(writer.log.aborted_transactions(3, 5).await.unwrap(), expected);
        let mut scrub = writer.log.scrub(3).await.unwrap().unwrap();
        while !scrub.step().await.unwrap().is_done {}
    });
}

#[test]
fn a_batch_with_unparsable_records_stays_whole_and_the_batches_before_it_are_erased() {
    runtime::block_on(async {
        let mut builder = BatchBuilder::new().base_offset(2).leader_epoch(0);
        for _ in 0..2 {
            builder.push(NOW, None, Some(b"v"), &[]).unwrap();
        }
        let mut unparsable = builder.finish().unwrap().to_vec();
        // The length of the first record becomes -1.
        unparsable[layout::RECORDS] = 1;
        let checksum = record::crc32c(&unparsable[layout::ATTRIBUTES..]);
        unparsable[layout::CRC..layout::ATTRIBUTES].copy_from_slice(&checksum.to_be_bytes());

        let writer = Writer::new();
        let log = &writer.log;
        append(log, Codec::None, &["a", "b"]).await;
        log.append(&[Bytes::from(unparsable.clone())], &[]).await.unwrap();
        trim(log, 3).await;

        for expected_bytes in [unparsable.len() as u64, 0] {
            let erasure = log.erase_before(3, 0).await.unwrap();
            let Erasure::Done { written_bytes, kept_whole: Some(batch) } = &erasure else {
                panic!("{erasure:?}");
            };
            assert_eq!((*written_bytes, batch.next_offset), (expected_bytes, 4));
            let image = take_image(&log.dir()).await;
            assert_eq!(image["00000000000000000000.log"][..], unparsable[..]);
        }
    });
}

#[test]
fn a_segment_is_rewritten_only_if_its_rest_fits_above_the_reserve() {
    runtime::block_on(async {
        let writer = Writer::new();
        let log = &writer.log;
        append(log, Codec::None, &["a", "b"]).await;
        append(log, Codec::None, &["c"]).await;
        trim(log, 2).await;

        let erasure = log.erase_before(2, u64::MAX).await.unwrap();
        let Erasure::LacksSpace { needed_bytes } = erasure else { panic!("{erasure:?}") };
        assert_eq!(stored_records(log).await.len(), 3);

        erase(log, 2).await;
        assert_eq!(stored_records(log).await, [(2, "c".to_owned())]);
        assert_eq!(needed_bytes, log.bytes());
    });
}
