//! What a compaction writes, and how it continues after its key map was full.

use local_store::log::{CompactionBounds, LogState};
use record::Codec;

use crate::compacted::{MAP_BYTES, NOW, open};
use crate::compaction::{append, checkpoint, records};
use crate::scratch::Scratch;

#[test]
fn of_a_log_whose_keys_were_written_twice_only_the_obsolete_segments_are_rewritten() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let log = open(&scratch.path().join("t-0"), LogState::new(0, NOW));
        let mut bytes = Vec::new();
        for value in [1, 2] {
            for key in 0..40 {
                append(&log, &[(key, Some(value))], Codec::None).await;
            }
            log.roll_active(NOW).await.unwrap();
            bytes.push(log.bytes());
        }
        checkpoint(&log).await;
        let first = log.compact(NOW, CompactionBounds::NONE, MAP_BYTES).await.unwrap();
        assert_eq!((first.bytes_before, first.bytes_after), (bytes[0], 61), "one empty batch");
        let expected: Vec<_> = (0..40).map(|key| (40 + i64::from(key), key, Some(2))).collect();
        assert_eq!(records(&log).await, expected);
        let again = log.compact(NOW, CompactionBounds::NONE, MAP_BYTES).await.unwrap();
        assert_eq!(again.segments_before, 0);
    });
}

#[test]
fn a_batch_with_more_keys_than_the_map_holds_is_compacted_in_several_passes() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let log = open(&scratch.path().join("t-0"), LogState::new(0, NOW));
        for (value, codec) in [(1, Codec::None), (2, Codec::Lz4)] {
            let changes: Vec<_> = (0..20).map(|key| (key, Some(value))).collect();
            append(&log, &changes, codec).await;
        }
        log.roll_active(NOW).await.unwrap();
        checkpoint(&log).await;
        assert_eq!(log.dirty(NOW).await.unwrap().offsets, 40);
        let mut passes = 1;
        // The map has room for four keys.
        while log.compact(NOW, CompactionBounds::NONE, 120).await.unwrap().is_partial {
            passes += 1;
        }
        let expected: Vec<_> = (0..20).map(|key| (20 + i64::from(key), key, Some(2))).collect();
        assert_eq!((passes, records(&log).await), (10, expected));
    });
}
