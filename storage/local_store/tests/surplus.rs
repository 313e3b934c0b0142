//! Records in a log's directory that are newer than its checkpoint and the WAL.

use std::path::Path;

use local_store::log::{CompactionBounds, STRAY_DIR_SUFFIX};
use runtime::fs;

use crate::compacted::{MAP_BYTES, NOW, open};
use crate::scratch::take_image;
use crate::transactions::Writer;

/// The base offsets of the batches with records in the strays below `parent`.
async fn kept_offsets(parent: &Path) -> Vec<i64> {
    let mut offsets = Vec::new();
    for entry in fs::read_dir(parent).await.unwrap() {
        if entry.name.ends_with(STRAY_DIR_SUFFIX) {
            let image = take_image(&parent.join(&entry.name)).await;
            for (_, bytes) in image.iter().filter(|(name, _)| name.ends_with(".log")) {
                let headers = record::batches(bytes).map(|batch| batch.unwrap().header);
                offsets.extend(headers.filter(|it| it.records_count > 0).map(|it| it.base_offset));
            }
        }
    }
    offsets
}

#[test]
fn a_newer_record_that_compaction_has_moved_into_an_older_segment_is_kept_as_a_stray() {
    runtime::block_on(async {
        let mut writer = Writer::new();
        let backup = writer.fill().await;
        writer.record(-1, "newer").await;
        // The first pass shrinks the segments, and the second merges them.
        for _ in 0..2 {
            writer.fill().await;
            writer.log.compact(NOW, CompactionBounds::NONE, MAP_BYTES).await.unwrap();
        }
        let log = open(&writer.log.dir(), backup);
        log.surplus_begins_at(backup.end_offset, &[]);
        log.append(&[], &[]).await.unwrap();
        assert!(kept_offsets(&writer.scratch.path()).await.contains(&backup.end_offset));
    });
}
