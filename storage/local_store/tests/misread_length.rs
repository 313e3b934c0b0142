//! A batch length that is misread once: reads report corruption first, and succeed afterwards.

use crate::model;
use crate::model::{NOW, everything, open, store};
use crate::scratch::Scratch;
use bytes::Bytes;
use local_store::log::{LogConfig, LogError, LogState, ReadRequest};
use record::Codec;
use runtime::fs::{File, OpenOptions};

fn batch(offset: i64) -> Bytes {
    model::batch(offset, &[NOW], 200, Codec::None)
}

#[test]
fn reads_recover_after_a_transiently_wrong_batch_length() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let log = open(&store(), &scratch.path(), LogConfig::default(), LogState::new(0, NOW));
        let batches: Vec<Bytes> = (0..3).map(batch).collect();
        log.append(&batches, &[]).await.expect("write succeeds");
        log.sync().await.expect("sync succeeds");
        let path = scratch.path().join("00000000000000000000.log");
        let file = File::open(path, &OpenOptions::READ_WRITE_CREATE).await.expect("data exists");
        // The first batch appears to end where the second one does.
        let wrong = (batches[0].len() + batches[1].len() - 12) as u32;
        let wrong = Bytes::copy_from_slice(&wrong.to_be_bytes());
        file.write_all_at(8, wrong).await.expect("write succeeds");
        let first = log.read(ReadRequest { bytes_max: 1, ..everything(0) }).await;
        assert!(matches!(first, Err(LogError::Corrupt { position: 0, .. })), "{first:?}");
        let second = log.read(everything(1)).await;
        assert!(matches!(second, Err(LogError::Corrupt { position: 0, .. })), "{second:?}");
        file.write_all_at(8, batches[0].slice(8..12)).await.expect("write succeeds");
        let second = log.read(everything(1)).await.expect("data exists");
        assert_eq!(second.bytes, [&batches[1][..], &batches[2][..]].concat());
    });
}
