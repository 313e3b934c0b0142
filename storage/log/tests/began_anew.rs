//! A log that begins anew where others have what it lacks: of its past nothing stays.

use std::path::Path;
use std::rc::Rc;

use crate::model;
use crate::model::{NOW, everything, store};
use crate::scratch;
use crate::scratch::Scratch;
use bytes::Bytes;
use record::Codec;
use storage::log::{Log, LogConfig, LogError, LogState, LogStore};

fn batch(offset: i64) -> Bytes {
    model::batch(offset, &[NOW], 200, Codec::None)
}

/// The log of a topic with this id, whatever else has its files in `dir`.
fn open(store: &Rc<LogStore>, dir: &Path, topic_id: [u8; 16], state: LogState) -> Rc<Log> {
    Log::open(store, dir.to_owned(), topic_id, Rc::new(LogConfig::default()), state)
}

#[test]
fn a_log_that_began_anew_behind_what_it_had_keeps_nothing_of_it() {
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
            old.append(&[batch(offset)], &[]).await.expect("it is written");
        }
        old.sync().await.expect("it is durable");
        // the node ends between the checkpoint that says so and the removal of the files
        let anew = open(LogState::new(100, NOW));
        anew.append(&[batch(100)], &[]).await.expect("it is written");
        anew.sync().await.expect("it is durable");
        let names: Vec<String> = scratch::take_image(&dir).await.into_keys().collect();
        let segments: Vec<&String> = names.iter().filter(|name| name.ends_with(".log")).collect();
        assert_eq!(segments, ["00000000000000000100.log"]);
        assert_eq!(anew.read(everything(100)).await.expect("it is there").bytes, batch(100));
        assert!(matches!(anew.read(everything(39)).await, Err(LogError::OutOfRange { .. })));
    });
}

#[test]
fn a_topic_that_is_deleted_late_leaves_the_files_of_a_new_one_of_its_name() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let store = store();
        let [old, new] = [[1; 16], [2; 16]].map(|id| open(&store, &dir, id, LogState::new(0, NOW)));
        old.append(&[batch(0), batch(1)], &[]).await.expect("it is written");
        new.append(&[batch(0)], &[]).await.expect("it is written");
        store.delete_all(&[old]).await.expect("it goes");
        new.append(&[batch(1)], &[]).await.expect("it is written");
        new.sync().await.expect("its files are there");
        assert_eq!(new.read(everything(1)).await.expect("it is there").bytes, batch(1));
        store.delete_all(&[new]).await.expect("it goes");
        assert!(!runtime::fs::exists(&dir).await.expect("it can be looked for"));
    });
}

#[test]
fn a_topic_with_the_longest_name_is_deleted_and_begins_anew() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join(format!("{}-0", "t".repeat(249)));
        let store = store();
        let [first, second] =
            [[1; 16], [2; 16]].map(|id| open(&store, &dir, id, LogState::new(0, NOW)));
        first.append(&[batch(0)], &[]).await.expect("it is written");
        second.append(&[batch(0)], &[]).await.expect("the files of the first are out of its way");
        store.delete_all(&[second]).await.expect("it goes");
        assert!(!runtime::fs::exists(&dir).await.expect("it can be looked for"));
    });
}

#[test]
fn a_topic_that_is_written_to_until_it_is_deleted_cuts_no_file_of_a_new_one_of_its_name() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let store = store();
        let old = open(&store, &dir, [1; 16], LogState::new(0, NOW));
        old.append(&[batch(0)], &[]).await.expect("it is written");
        let state = old.close().await.expect("a clean stop");
        let old = open(&store, &dir, [1; 16], state);
        let new = open(&store, &dir, [2; 16], LogState::new(0, NOW));
        new.append(&[batch(0), batch(1)], &[]).await.expect("it is written");
        let written = old.append(&[batch(1)], &[]).await;
        assert!(matches!(written, Err(LogError::Deleted { .. })), "{written:?}");
        store.delete_all(&[old]).await.expect("it is gone already");
        assert_eq!(new.read(everything(1)).await.expect("it is there").bytes, batch(1));
    });
}
