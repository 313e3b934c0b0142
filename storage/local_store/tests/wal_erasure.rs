//! Erasing old frames from a stream's files, on a simulated disk.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use local_store::wal::{FrameBuilder, FrameTag, Wal, WalOptions, WalReader};
use runtime::fs::WriteBackend;
use runtime::sim::NodeHandle;

use crate::simulated_disk::on_a_disk;

const FILE_BYTES: u64 = 1 << 20;
const OLD: &[u8] = b"old frame ";
const NEW: &[u8] = b"new frame ";

async fn new_wal() -> Rc<Wal> {
    let options = WalOptions {
        file_bytes: FILE_BYTES,
        first_file_bytes: FILE_BYTES,
        ..WalOptions::default()
    };
    Wal::create(Path::new("/wal"), options).await.unwrap()
}

async fn write(wal: &Wal, payload: &[u8]) {
    wal.seal(FrameBuilder::copy_of(payload, None), FrameTag::default()).unwrap();
    wal.write_queued().await.unwrap();
}

/// Writes frames of several sizes, so that files end in different gaps, and releases them at times.
async fn write_and_release(wal: &Wal, word: &[u8], frames: usize) {
    for nth in 0..frames {
        write(wal, &word.repeat(1 + nth % 7 * 500)).await;
        runtime::time::sleep(Duration::from_millis(1)).await;
        if nth % 150 == 0 {
            wal.release_before(wal.durable_end());
        }
    }
}

async fn leave_stale_files(wal: &Wal) {
    wal.begin_erasure();
    while wal.leave_stale_file().await.unwrap() {
        write(wal, NEW).await;
    }
}

fn has_old_frame(node: &NodeHandle) -> bool {
    let is_in = |content: &[u8]| content.windows(OLD.len()).any(|it| it == OLD);
    node.with_disk(|disk| disk.files("").iter().any(|path| disk.inspect(path, is_in) == Some(true)))
}

#[test]
fn stale_frames_stay_readable_until_they_are_released_and_then_leave_every_file() {
    on_a_disk(|node| async move {
        let wal = new_wal().await;
        wal.protect_last_write();
        write_and_release(&wal, OLD, 400).await;
        let needed = wal.durable_end();
        write(&wal, &OLD.repeat(50)).await;
        runtime::time::sleep(Duration::from_millis(100)).await;

        wal.mark_for_erasure().await;
        leave_stale_files(&wal).await;
        wal.release_before(needed);
        assert!(!wal.finish_erasure().await.unwrap());
        let from = wal.replay_point(needed);
        let reader = WalReader::open(Path::new("/wal"), from, WriteBackend::default()).await;
        assert_eq!(reader.unwrap().next().await.unwrap().unwrap().payload, OLD.repeat(50));

        wal.release_before(wal.durable_end());
        assert!(wal.finish_erasure().await.unwrap());
        assert!(!has_old_frame(&node));
    });
}
