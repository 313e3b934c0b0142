//! File descriptors of idle logs.

use std::rc::Rc;
use std::time::Duration;

use crate::model;
use crate::model::{NOW, batch, everything};
use crate::scratch::Scratch;
use local_store::log::{Log, LogConfig, LogError, LogState, LogStore, LogStoreOptions};
use record::Codec;
use runtime::time::{sleep, timeout};

const SOON: Duration = Duration::from_millis(20);

fn store() -> Rc<LogStore> {
    LogStore::new(LogStoreOptions { close_idle_after: SOON, ..LogStoreOptions::default() })
}

async fn write(log: &Log, offset: i64) {
    log.append(&[batch(offset, &[NOW], 200, Codec::None)], &[]).await.expect("write succeeds");
    log.sync().await.expect("sync succeeds");
}

/// Waits until no file is open.
async fn all_closed(store: &LogStore) {
    let closed = async {
        while store.open_files() > 0 {
            sleep(SOON / 4).await;
        }
    };
    timeout(Duration::from_secs(60), closed).await.expect("idle files are closed");
}

#[test]
fn an_idle_log_holds_no_descriptor_and_reopens_its_files_on_use() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let store = store();
        let config = LogConfig { segment_bytes: 1_000, ..LogConfig::default() };
        let log = model::open(&store, &scratch.path().join("t-0"), config, LogState::new(0, NOW));
        for offset in 0..10 {
            write(&log, offset).await;
        }
        all_closed(&store).await;
        assert!(!log.read(everything(0)).await.expect("data exists").bytes.is_empty());
        all_closed(&store).await;
        write(&log, 10).await;
        all_closed(&store).await;
        let last = log.read(everything(10)).await.expect("data exists").bytes;
        assert_eq!(last, batch(10, &[NOW], 200, Codec::None));
    });
}

#[test]
fn a_log_whose_directory_was_removed_while_idle_recovers_after_a_recheck() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let store = store();
        let dir = scratch.path().join("t-0");
        let log = model::open(&store, &dir, LogConfig::default(), LogState::new(0, NOW));
        write(&log, 0).await;
        all_closed(&store).await;
        runtime::fs::remove_dir_all(&dir).await.expect("data exists");
        let next = batch(1, &[NOW], 200, Codec::None);
        log.append(std::slice::from_ref(&next), &[]).await.expect_err("there is no directory");
        log.recheck_files();
        write(&log, 1).await;
        assert_eq!(log.read(everything(1)).await.expect("data exists").bytes, next);
        let lost = log.read(everything(0)).await;
        assert!(matches!(lost, Err(LogError::Corrupt { .. })), "{lost:?}");
    });
}

#[test]
fn a_retention_check_with_nothing_to_expire_allocates_no_future() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let log = model::open(&store(), &dir, model::small(), LogState::new(0, NOW));
        write(&log, 0).await;
        let check = log.expired_until(NOW);
        assert_eq!(size_of_val(&*check), 0);
        assert_eq!(check.await.expect("no file is read"), None);
    });
}
