//! Logs that are reset to a higher offset, and topics that are recreated: no stale data survives.

use std::path::Path;
use std::rc::Rc;

use crate::model;
use crate::model::{NOW, everything, store};
use crate::scratch;
use crate::scratch::Scratch;
use bytes::Bytes;
use local_store::log::{Log, LogConfig, LogError, LogState, LogStore, RenameReason};
use record::Codec;

fn batch(offset: i64) -> Bytes {
    model::batch(offset, &[NOW], 200, Codec::None)
}

/// Opens the log of the topic with this id, regardless of which topic's files are in `dir`.
fn open(store: &Rc<LogStore>, dir: &Path, topic_id: [u8; 16], state: LogState) -> Rc<Log> {
    Log::open(store, dir.to_owned(), topic_id, Rc::new(LogConfig::default()), state)
}

#[test]
fn a_log_reset_past_its_end_keeps_no_old_segments() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let store = store();
        let open = |state| {
            let config = LogConfig { segment_bytes: 3_000, ..LogConfig::default() };
            model::open(&store, &dir, config, state)
        };
        let old = open(LogState::new(0, NOW));
        for offset in 0..40 {
            old.append(&[batch(offset)], &[]).await.expect("write succeeds");
        }
        old.sync().await.expect("sync succeeds");
        // The node stops after checkpointing the reset and before removing the files.
        let fresh = open(LogState::new(100, NOW));
        fresh.append(&[batch(100)], &[]).await.expect("write succeeds");
        fresh.sync().await.expect("sync succeeds");
        let names: Vec<String> = scratch::take_image(&dir).await.into_keys().collect();
        let segments: Vec<&String> = names.iter().filter(|name| name.ends_with(".log")).collect();
        assert_eq!(segments, ["00000000000000000100.log"]);
        assert_eq!(fresh.read(everything(100)).await.expect("data exists").bytes, batch(100));
        assert!(matches!(fresh.read(everything(39)).await, Err(LogError::OutOfRange { .. })));
    });
}

#[test]
fn a_late_deletion_keeps_the_files_of_a_recreated_topic() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let store = store();
        let [old, new] = [[1; 16], [2; 16]].map(|id| open(&store, &dir, id, LogState::new(0, NOW)));
        old.append(&[batch(0), batch(1)], &[]).await.expect("write succeeds");
        new.append(&[batch(0)], &[]).await.expect("write succeeds");
        store
            .remove_logs(&[old], RenameReason::deletion(crate::scratch::TestData))
            .await
            .expect("deletion succeeds");
        new.append(&[batch(1)], &[]).await.expect("write succeeds");
        new.sync().await.expect("the files exist");
        assert_eq!(new.read(everything(1)).await.expect("data exists").bytes, batch(1));
        store
            .remove_logs(&[new], RenameReason::deletion(crate::scratch::TestData))
            .await
            .expect("deletion succeeds");
        assert!(!runtime::fs::exists(&dir).await.expect("existence check"));
    });
}

#[test]
fn a_topic_with_the_longest_name_is_deleted_and_recreated() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join(format!("{}-0", "t".repeat(249)));
        let store = store();
        let [first, second] =
            [[1; 16], [2; 16]].map(|id| open(&store, &dir, id, LogState::new(0, NOW)));
        first.append(&[batch(0)], &[]).await.expect("write succeeds");
        second.append(&[batch(0)], &[]).await.expect("the old directory is renamed");
        store
            .remove_logs(&[second], RenameReason::deletion(crate::scratch::TestData))
            .await
            .expect("deletion succeeds");
        assert!(!runtime::fs::exists(&dir).await.expect("existence check"));
    });
}

#[test]
fn a_late_write_to_a_deleted_topic_does_not_truncate_the_recreated_topic() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let store = store();
        let old = open(&store, &dir, [1; 16], LogState::new(0, NOW));
        old.append(&[batch(0)], &[]).await.expect("write succeeds");
        let state = old.close().await.expect("a clean stop");
        let old = open(&store, &dir, [1; 16], state);
        let new = open(&store, &dir, [2; 16], LogState::new(0, NOW));
        new.append(&[batch(0), batch(1)], &[]).await.expect("write succeeds");
        let written = old.append(&[batch(1)], &[]).await;
        assert!(matches!(written, Err(LogError::Deleted { .. })), "{written:?}");
        store
            .remove_logs(&[old], RenameReason::deletion(crate::scratch::TestData))
            .await
            .expect("already deleted");
        assert_eq!(new.read(everything(1)).await.expect("data exists").bytes, batch(1));
    });
}
