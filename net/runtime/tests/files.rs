//! Guarantees of files, on Linux and in the simulation.

use bytes::Bytes;
use runtime::block_on;
use runtime::fs::{self, AlignedBuf, DirectFile, File, FileSystem, OpenOptions, WriteBackend};

use crate::support::Dir;

#[test]
fn written_data_is_read_back_and_reads_are_short_at_the_end() {
    block_on(async {
        let dir = Dir::new().await;
        let file = File::open(dir.join("a.log"), &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        file.write_all_at(0, Bytes::from_static(b"hello ")).await.unwrap();
        let parts = vec![Bytes::from_static(b"wide"), Bytes::new(), Bytes::from_static(b" world")];
        file.write_vectored_at(6, parts).await.unwrap();
        assert_eq!(file.len().await.unwrap(), 16);
        assert_eq!(file.read_at(0, 100).await.unwrap(), "hello wide world");
        assert_eq!(file.read_at(6, 4).await.unwrap(), "wide");
        assert_eq!(file.read_at(16, 4).await.unwrap(), "");
        assert_eq!(file.read_at(99, 4).await.unwrap(), "");
        file.set_len(5).await.unwrap();
        file.sync_data().await.unwrap();
        assert_eq!(fs::read(dir.join("a.log")).await.unwrap(), "hello");
        file.close().await.unwrap();
    });
}

#[test]
fn many_buffers_and_large_files_are_written_whole() {
    block_on(async {
        let dir = Dir::new().await;
        let file = File::open(dir.join("big"), &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        let piece: Vec<u8> = (0..=255).collect();
        let bufs = vec![Bytes::from(piece.clone()); 5000];
        file.write_vectored_at(0, bufs).await.unwrap();
        let all = file.read_at(0, 256 * 5000 + 1).await.unwrap();
        assert_eq!(all.len(), 256 * 5000);
        assert!(all.chunks(256).all(|chunk| chunk == piece));
    });
}

#[test]
fn open_options_behave_as_documented() {
    block_on(async {
        let dir = Dir::new().await;
        let missing = File::open(dir.join("none"), &OpenOptions::READ).await.err().unwrap();
        assert_eq!(missing.kind(), std::io::ErrorKind::NotFound);
        let new = OpenOptions { create_new: true, ..OpenOptions::READ_WRITE_CREATE };
        let file = File::open(dir.join("new"), &new).await.unwrap();
        file.write_all_at(0, Bytes::from_static(b"x")).await.unwrap();
        let again = File::open(dir.join("new"), &new).await.err().unwrap();
        assert_eq!(again.kind(), std::io::ErrorKind::AlreadyExists);
        let replaced = File::open(dir.join("new"), &OpenOptions::REPLACE).await.unwrap();
        assert_eq!(replaced.len().await.unwrap(), 0);
        let nowhere = File::open(dir.join("no/dir"), &OpenOptions::REPLACE).await.err().unwrap();
        assert_eq!(nowhere.kind(), std::io::ErrorKind::NotFound);
    });
}

#[test]
fn names_can_be_made_listed_renamed_and_removed() {
    block_on(async {
        let dir = Dir::new().await;
        fs::create_dir_all(dir.join("t-0/deep")).await.unwrap();
        fs::create_dir_all(dir.join("t-0/deep")).await.unwrap();
        fs::write_atomic(dir.join("t-0/b"), b"one").await.unwrap();
        fs::write_atomic(dir.join("t-0/b"), b"two!").await.unwrap();
        fs::rename(dir.join("t-0/b"), dir.join("t-0/a")).await.unwrap();
        let listed = fs::read_dir(dir.join("t-0")).await.unwrap();
        let names: Vec<_> = listed.iter().map(|e| (e.name.as_str(), e.is_dir)).collect();
        assert_eq!(names, [("a", false), ("deep", true)]);
        assert_eq!(listed[0].len, 4);
        assert!(fs::exists(dir.join("t-0/a")).await.unwrap());
        assert!(!fs::exists(dir.join("t-0/b")).await.unwrap());
        fs::sync_dir(dir.join("t-0")).await.unwrap();
        fs::remove_file(dir.join("t-0/a")).await.unwrap();
        assert!(fs::remove_file(dir.join("t-0/a")).await.is_err());
        fs::remove_dir_all(dir.join("t-0")).await.unwrap();
        assert!(fs::read_dir(dir.join("t-0")).await.is_err());
        let space = fs::disk_space(dir.path()).await.unwrap();
        assert!(space.available > 0 && space.total >= space.available);
    });
}

#[test]
fn a_directory_is_renamed_only_if_the_predicate_accepts_it() {
    block_on(async {
        let dir = Dir::new().await;
        let renamed = async |from: &str, owner: Option<&'static [u8]>| {
            let predicate = move |found: Option<&[u8]>| found == owner;
            fs::rename_if(dir.join(from), dir.join("gone"), "owner", predicate).await.unwrap()
        };
        assert!(!renamed("t-0", None).await, "the directory does not exist");
        fs::create_dir_all(dir.join("t-0")).await.unwrap();
        assert!(!renamed("t-0", Some(b"a")).await);
        fs::write_atomic(dir.join("t-0/owner"), b"b").await.unwrap();
        assert!(!renamed("t-0", Some(b"a")).await && !renamed("t-0", None).await);
        assert!(renamed("t-0", Some(b"b")).await);
        assert!(fs::exists(dir.join("gone/owner")).await.unwrap());
        assert!(!fs::exists(dir.join("t-0")).await.unwrap());
    });
}

#[test]
fn a_supported_file_system_can_be_synced_and_a_missing_directory_is_an_error() {
    block_on(async {
        let dir = Dir::new().await;
        if let Some(disk) = FileSystem::open(dir.path()).await.unwrap() {
            fs::write_temp_file(dir.join("a"), b"beside").await.unwrap();
            disk.sync().await.unwrap();
            disk.sync().await.unwrap();
        }
        assert!(FileSystem::open(dir.join("none")).await.is_err());
    });
}

#[test]
fn a_temporary_file_replaces_its_target_by_a_rename() {
    block_on(async {
        let dir = Dir::new().await;
        let place = dir.join("a");
        fs::write_atomic(&place, b"old").await.unwrap();
        let temp_path = fs::write_temp_file(&place, b"new").await.unwrap();
        assert_eq!(temp_path, fs::temp_path(&place));
        assert_eq!(fs::read(&place).await.unwrap(), "old");
        fs::rename(&temp_path, &place).await.unwrap();
        assert_eq!(fs::read(&place).await.unwrap(), "new");
    });
}

#[test]
fn an_open_file_outlives_its_name() {
    block_on(async {
        let dir = Dir::new().await;
        let path = dir.join("gone");
        let file = File::open(&path, &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        file.write_all_at(0, Bytes::from_static(b"still here")).await.unwrap();
        fs::remove_file(&path).await.unwrap();
        assert_eq!(file.read_at(0, 10).await.unwrap(), "still here");
    });
}

fn aligned(byte: u8, len: usize) -> Bytes {
    let mut buf = AlignedBuf::zeroed(len);
    buf.fill(byte);
    buf.freeze()
}

#[test]
fn bulk_writes_and_reads_in_pieces_keep_every_byte() {
    block_on(async {
        let dir = Dir::new().await;
        let wal =
            DirectFile::open(dir.join("wal"), 4096, WriteBackend::CommitThread).await.unwrap();
        let file = File::open(dir.join("log"), &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        let content = Bytes::from_iter((0..3_000_001u32).map(|n| (n % 251) as u8));
        for part in [0..7, 7..70_000, 70_000..2_000_000, 2_000_000..content.len()] {
            wal.expect_small_commits(runtime::fs::SmallCommit::Latency);
            let bufs = content[part.clone()].chunks(50_001).map(|it| content.slice_ref(it));
            file.write_vectored_at(part.start as u64, bufs.collect()).await.unwrap();
        }
        file.sync_data().await.unwrap();
        for is_prefetched in [false, true] {
            file.drop_cached(0, content.len() as u64);
            wal.expect_small_commits(runtime::fs::SmallCommit::Latency);
            if is_prefetched {
                file.prefetch(1, content.len());
            }
            assert!(file.read_at(1, 4_000_000).await.unwrap() == content[1..]);
        }
    });
}

async fn durable_round_trip(backend: WriteBackend) {
    let dir = Dir::new().await;
    let path = dir.join("wal");
    let file = DirectFile::open(&path, 1 << 20, backend).await.unwrap();
    assert_eq!(file.len(), 1 << 20);
    let empty = file.read_at(0, 1 << 20).await.unwrap();
    assert!(empty.iter().all(|&b| b == 0), "the file is zeroed");
    file.write_durable(8192, vec![aligned(1, 4096), aligned(2, 8192)]).await.unwrap();
    let read = file.read_at(8192, 12288).await.unwrap();
    assert!(read[..4096].iter().all(|&b| b == 1) && read[4096..].iter().all(|&b| b == 2));
    drop(file);
    let file = DirectFile::open(&path, 1 << 20, backend).await.unwrap();
    assert_eq!(&file.read_at(8192, 4096).await.unwrap()[..], [1; 4096], "opening keeps content");
    assert_eq!(file.read_at((1 << 20) - 4096, 8192).await.unwrap().len(), 4096);
    let bad = [
        file.write_durable(100, vec![aligned(1, 4096)]).await,
        file.write_durable(0, vec![Bytes::from_static(b"short")]).await,
        file.write_durable(1 << 20, vec![aligned(1, 4096)]).await,
    ];
    for result in bad {
        assert_eq!(result.unwrap_err().kind(), std::io::ErrorKind::InvalidInput);
    }
}

#[test]
fn direct_writes_through_io_uring_are_read_back() {
    block_on(durable_round_trip(WriteBackend::IoUring));
}

#[test]
fn direct_writes_through_the_commit_thread_are_read_back() {
    block_on(durable_round_trip(WriteBackend::CommitThread));
}

/// The future owns the only reference to its buffer, and the shard ends while writes are pending.
#[cfg(not(simulation))]
#[allow(clippy::disallowed_methods, reason = "the file is read after the shard has ended")]
#[test]
fn a_dropped_write_future_does_no_harm() {
    const BYTES: usize = 65536;
    const WRITES: u8 = 50;
    for backend in [WriteBackend::IoUring, WriteBackend::CommitThread] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("wal");
        let opened = path.clone();
        let dropped_pending = block_on(async move {
            let size = u64::from(WRITES) * BYTES as u64;
            let file = DirectFile::open(&opened, size, backend).await.unwrap();
            let mut dropped_pending = 0;
            for n in 0..WRITES {
                let write =
                    file.write_durable(u64::from(n) * BYTES as u64, vec![aligned(n + 1, BYTES)]);
                match futures_lite::future::poll_once(write).await {
                    Some(result) => result.unwrap(),
                    None => dropped_pending += 1,
                }
                // A buffer that was freed too early is likely to be reused here.
                drop(aligned(0xff, BYTES));
            }
            dropped_pending
        });
        assert!(dropped_pending > 0, "{backend:?}: no future was dropped before its end");
        let content = std::fs::read(&path).unwrap();
        assert_eq!(content.len(), usize::from(WRITES) * BYTES);
        for (n, block) in (1..).zip(content.chunks(BYTES)) {
            assert!(block.iter().all(|byte| *byte == n), "{backend:?}: write {n} is not intact");
        }
    }
}

#[cfg(not(simulation))]
#[test]
#[allow(clippy::disallowed_methods, reason = "another thread renames during the listing")]
fn a_directory_that_is_renamed_during_a_listing_is_not_left_out() {
    block_on(async {
        let dir = Dir::new().await;
        std::fs::create_dir(dir.join("stray-0")).unwrap();
        for nth in 0..20 {
            std::fs::write(dir.join(&format!("file-{nth}")), "").unwrap();
        }

        let parent = dir.path().to_owned();
        let renamer = std::thread::spawn(move || {
            let name = |nth: u32| parent.join(format!("stray-{nth}"));
            (0..20_000).for_each(|nth| std::fs::rename(name(nth), name(nth + 1)).unwrap());
        });
        let mut is_renaming = true;
        while is_renaming {
            let listed = fs::read_dir(dir.path()).await.unwrap();
            assert!(listed.iter().any(|entry| entry.is_dir), "{listed:?}");
            is_renaming = !renamer.is_finished();
        }
        renamer.join().unwrap();
    });
}

#[cfg(not(simulation))]
#[test]
fn thousands_of_files_can_be_opened_and_closed_without_leaking_descriptors() {
    block_on(async {
        let dir = Dir::new().await;
        let path = dir.join("f");
        fs::write_atomic(&path, b"x").await.unwrap();
        let open = || std::fs::read_dir("/proc/self/fd").unwrap().count();
        // Other tests run concurrently in this process; a leak would show as thousands.
        let before = open();
        for _ in 0..3000 {
            let file = File::open(&path, &OpenOptions::READ).await.unwrap();
            assert_eq!(file.read_at(0, 1).await.unwrap(), "x");
        }
        assert!(open() < before + 1000);
    });
}

#[cfg(not(simulation))]
#[test]
fn an_abandoned_open_closes_its_file() {
    use std::time::Duration;
    block_on(async {
        let dir = Dir::new().await;
        let path = dir.path().canonicalize().unwrap().join("f");
        // An open that finishes within its first poll is not abandoned, so try until enough were.
        let abandon = async {
            let mut abandoned = 0;
            while abandoned < 20 {
                let opening = File::open(&path, &OpenOptions::READ_WRITE_CREATE);
                abandoned += usize::from(futures_lite::future::poll_once(opening).await.is_none());
                File::open(&path, &OpenOptions::READ_WRITE_CREATE).await.unwrap();
                runtime::task::yield_now().await;
            }
        };
        let is_open = || {
            let mut descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
            descriptors.any(|fd| std::fs::read_link(fd.path()).is_ok_and(|target| target == path))
        };
        let all_closed = async {
            abandon.await;
            while is_open() {
                runtime::time::sleep(Duration::from_millis(5)).await;
            }
        };
        runtime::time::timeout(Duration::from_secs(60), all_closed).await.expect("none leaks");
    });
}

#[test]
fn large_unaligned_writes_read_back_and_leave_the_exact_file_length() {
    block_on(async {
        let dir = Dir::new().await;
        let path = dir.join("log");
        let options = OpenOptions::READ_WRITE_CREATE;
        let file = File::open(&path, &options).await.unwrap();
        let mut expected: Vec<u8> = Vec::new();
        let writes: [&[usize]; 6] = [
            &[100],
            &[1, 300_000, 4096, 77],
            &[262_144],
            &[5_000_000, 3, 4_194_304],
            &[20_000_001, 9],
            &[50, 50],
        ];
        for (number, sizes) in writes.into_iter().enumerate() {
            let fill = |(at, len): (usize, &usize)| {
                let bytes = (0..*len).map(|i| (i / 7 + at * 31 + number) as u8);
                Bytes::from(bytes.collect::<Vec<u8>>())
            };
            let pieces: Vec<_> = sizes.iter().enumerate().map(fill).collect();
            let pos = expected.len() as u64;
            pieces.iter().for_each(|piece| expected.extend_from_slice(piece));
            file.write_vectored_at(pos, pieces).await.unwrap();
            assert_eq!(file.len().await.unwrap(), expected.len() as u64);
        }
        // Overwrite existing data from the middle of a block, after a rename.
        fs::rename(&path, dir.join("moved")).await.unwrap();
        let again = vec![9u8; 700_003];
        expected[1234..1234 + again.len()].copy_from_slice(&again);
        file.write_vectored_at(1234, vec![Bytes::from(again)]).await.unwrap();
        file.sync_data().await.unwrap();
        let read = file.read_at(0, expected.len() + 1).await.unwrap();
        assert!(read == expected, "the written data reads back");
    });
}
