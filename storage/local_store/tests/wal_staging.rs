//! Recovery from staged frames after a process crash, a power loss or a corrupt last write.

use std::path::Path;
use std::time::Duration;

use local_store::wal::{ReplayPoint, Wal, WalOptions};

use crate::scratch::{Image, Scratch, put_image, take_image};
use crate::wal_crash::{options, read_all, seal};

async fn numbers(dir: &Path) -> Vec<u64> {
    let (frames, _) = read_all(dir, ReplayPoint::START).await.unwrap();
    frames.into_iter().map(|(number, _)| number).collect()
}

fn without_staging_files(mut image: Image) -> Image {
    image.retain(|name, _| !name.starts_with("staged-"));
    image
}

/// The files of a stream with frame 1 durable and frames 2 to 5 staged, the last in a second file.
async fn killed_with_staged_frames(dir: &Path) -> Image {
    let wal = Wal::create(dir, options()).await.unwrap();
    seal(&wal, 1, 100);
    wal.write_queued().await.unwrap();
    wal.settle().await.unwrap();
    for number in 2..=4 {
        seal(&wal, number, 5_000);
        assert!(wal.stage());
    }
    assert_eq!(seal(&wal, 5, 5_000).file, 2);
    wal.settle().await.unwrap();
    assert!(wal.stage());
    seal(&wal, 6, 100);
    take_image(dir).await
}

#[test]
fn staged_frames_are_recovered_and_durable_before_the_stream_continues() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let image = killed_with_staged_frames(&scratch.path().join("wal")).await;
        let dir = scratch.path().join("killed");
        put_image(&dir, &image).await;
        let (_, mut reader) = read_all(&dir, ReplayPoint::START).await.unwrap();
        reader.make_durable().await.unwrap();
        let after_power_loss = scratch.path().join("power-loss");
        put_image(&after_power_loss, &without_staging_files(take_image(&dir).await)).await;
        assert_eq!(numbers(&after_power_loss).await, [1, 2, 3, 4, 5]);
        let wal = Wal::start(reader, options()).await.unwrap();
        seal(&wal, 7, 100);
        wal.write_queued().await.unwrap();
        wal.settle().await.unwrap();
        assert_eq!(numbers(&dir).await, [1, 2, 3, 4, 5, 7]);
    });
}

#[test]
fn a_torn_staging_file_yields_a_prefix() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let image = killed_with_staged_frames(&scratch.path().join("wal")).await;
        let dir = scratch.path().join("torn");
        for (name, at, expected) in
            [("staged-0", 600, 1), ("staged-1", 8, 2), ("staged-1", 6_000, 3)]
        {
            let mut torn = image.clone();
            torn.get_mut(name).unwrap()[at] ^= 1;
            put_image(&dir, &torn).await;
            assert_eq!(numbers(&dir).await, (1..=expected).collect::<Vec<_>>());
        }
    });
}

#[test]
fn staged_frames_from_an_earlier_epoch_are_ignored() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let image = killed_with_staged_frames(&scratch.path().join("wal")).await;
        let dir = scratch.path().join("rolled-back");
        put_image(&dir, &without_staging_files(image.clone())).await;
        let (_, reader) = read_all(&dir, ReplayPoint::START).await.unwrap();
        Wal::start(reader, options()).await.unwrap().settle().await.unwrap();
        let mut mixed = image;
        mixed.extend(without_staging_files(take_image(&dir).await));
        put_image(&dir, &mixed).await;
        assert_eq!(numbers(&dir).await, [1]);
    });
}

#[test]
fn staging_files_are_bounded_and_reused() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("wal");
        let wal = Wal::create(&dir, options()).await.unwrap();
        seal(&wal, 1, 60_000);
        wal.settle().await.unwrap();
        assert!(!wal.stage(), "more than half a WAL file");
        for number in 2..=30 {
            wal.write_queued().await.unwrap();
            seal(&wal, number, 3_000);
            wal.settle().await.unwrap();
            assert!(wal.stage());
        }
        let image = take_image(&dir).await;
        assert!(image["staged-0"].len() + image["staged-1"].len() < 8_192);
        assert_eq!(numbers(&dir).await, (1..=30).collect::<Vec<_>>());
    });
}

#[test]
fn a_frame_that_is_sealed_during_a_write_beside_the_shard_is_staged_by_the_next() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let (dir, killed) = (scratch.path().join("wal"), scratch.path().join("killed"));
        let wal = Wal::create(&dir, options()).await.unwrap();
        wal.settle().await.unwrap();
        wal.never_block();
        seal(&wal, 1, 100);
        let later = async {
            seal(&wal, 2, 100);
            wal.stage_beside().await
        };
        assert_eq!(futures_util::future::join(wal.stage_beside(), later).await, (true, true));
        seal(&wal, 3, 100);
        put_image(&killed, &take_image(&dir).await).await;
        assert_eq!(numbers(&killed).await, [1, 2]);
    });
}

#[test]
fn a_corrupt_last_write_of_an_idle_stream_is_repaired() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("wal");
        let wal = Wal::create(&dir, options()).await.unwrap();
        wal.protect_last_write();
        let positions = [seal(&wal, 1, 100), seal(&wal, 2, 100)];
        wal.write_queued().await.unwrap();
        wal.settle().await.unwrap();
        let copied = async {
            while runtime::fs::read(dir.join("staged-0")).await.unwrap().is_empty() {
                runtime::time::sleep(Duration::from_millis(1)).await;
            }
        };
        runtime::time::timeout(Duration::from_secs(30), copied).await.unwrap();
        let (image, corrupt) = (take_image(&dir).await, scratch.path().join("corrupt"));
        for (position, within) in [(positions[0], 0), (positions[0], 130), (positions[1], 40)] {
            let mut image = image.clone();
            let file = image.get_mut("00000000000000000001.wal").unwrap();
            file[position.offset as usize + within] ^= 1;
            put_image(&corrupt, &image).await;
            let (_, reader) = read_all(&corrupt, ReplayPoint::START).await.unwrap();
            Wal::start(reader, options()).await.unwrap().settle().await.unwrap();
            assert_eq!(numbers(&corrupt).await, [1, 2]);
        }
    });
}

#[test]
fn a_large_copy_is_staged_beside_the_shard_and_no_write_overtakes_it() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let (dir, killed) = (scratch.path().join("wal"), scratch.path().join("killed"));
        let wal = Wal::create(&dir, WalOptions { file_bytes: 4 << 20, ..options() }).await.unwrap();
        seal(&wal, 1, 511 << 10);
        assert!(wal.may_stage_inline());
        seal(&wal, 2, 1 << 10);
        assert!(!wal.may_stage_inline());
        wal.settle().await.unwrap();
        let mut beside = std::pin::pin!(wal.stage_beside());
        if futures_util::FutureExt::now_or_never(&mut beside).is_none() {
            wal.write_queued().await.unwrap();
            assert!(!wal.may_stage_inline());
            assert!(beside.await);
        }
        seal(&wal, 3, 100);
        wal.settle().await.unwrap();
        assert!(wal.may_stage_inline() && wal.stage());
        put_image(&killed, &take_image(&dir).await).await;
        assert_eq!(numbers(&killed).await, [1, 2, 3]);
    });
}

/// Only ext4 has a journal to avoid. Elsewhere this checks just the recovery.
#[cfg(not(simulation))]
#[test]
#[allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it inspects the host")]
fn on_ext4_steady_staging_makes_no_write_call_and_is_recovered() {
    let write_calls = || {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
        counters.lines().find(|line| line.starts_with("syscw")).map(str::to_owned)
    };
    runtime::block_on(async move {
        let scratch = Scratch::new();
        let (dir, killed) = (scratch.path().join("wal"), scratch.path().join("killed"));
        let wal = Wal::create(&dir, WalOptions { file_bytes: 4 << 20, ..options() }).await.unwrap();
        wal.protect_last_write();
        let magic = std::process::Command::new("stat").args(["-fc", "%t"]).arg(&dir).output();
        let is_ext4 = magic.unwrap().stdout == b"ef53\n";
        let mut last = 0;
        loop {
            last += 1;
            seal(&wal, last, 100);
            wal.settle().await.unwrap();
            let before = write_calls();
            assert!(wal.stage());
            if !is_ext4 || write_calls() == before {
                break;
            }
            assert!(last < 50_000, "every frame is staged with a write call");
            wal.write_queued().await.unwrap();
        }
        seal(&wal, last + 1, 100);
        wal.settle().await.unwrap();
        assert!(wal.stage_beside().await);
        put_image(&killed, &take_image(&dir).await).await;
        assert_eq!(numbers(&killed).await, Vec::from_iter(1..=last + 1));
    });
}
