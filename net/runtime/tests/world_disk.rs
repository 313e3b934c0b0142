//! Guarantees of the simulated disk.

use std::cell::Cell;
use std::io::ErrorKind;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use runtime::fs::{self, AlignedBuf, DirectFile, File, OpenOptions, WriteBackend};
use runtime::shards::Context;
use runtime::sim::{Crash, DiskFaults, DiskOperation, FaultRule, World};
use runtime::time::sleep;

#[test]
fn synced_data_survives_a_power_cut_and_unsynced_data_may_not() {
    let (mut kept, mut lost) = (0, 0);
    for seed in 0..60 {
        let world = World::with_seed(seed);
        let node = world.add_node("a", DiskFaults::default());
        let synced = Rc::new(Cell::new(0u64));
        let progress = Rc::clone(&synced);
        node.start(1, move |_: Context<()>| {
            let synced = Rc::clone(&progress);
            async move {
                let file = File::open("/log", &OpenOptions::READ_WRITE_CREATE).await.unwrap();
                fs::sync_dir("/").await.unwrap();
                for i in 0..=u64::MAX {
                    let block = Bytes::from(vec![i as u8 + 1; 700]);
                    file.write_all_at(i * 700, block).await.unwrap();
                    if i % 3 == 2 {
                        file.sync_data().await.unwrap();
                        synced.set(i + 1);
                    }
                }
            }
        });
        let inside = node.clone();
        let w = world.clone();
        world.run(async move {
            sleep(Duration::from_micros(3000 + w.random_below(20_000))).await;
            inside.power_cut();
            inside.ended().await;
        });
        let content = node.with_disk(|disk| disk.read("/log")).unwrap_or_default();
        let synced = synced.get() as usize * 700;
        for (at, &byte) in content.iter().take(synced).enumerate() {
            assert_eq!(byte, (at / 700) as u8 + 1, "seed {seed} byte {at}");
        }
        assert!(content.len() >= synced, "seed {seed}");
        for (at, &byte) in content.iter().enumerate().skip(synced) {
            let whole = byte == (at / 700) as u8 + 1;
            kept += u64::from(whole);
            lost += u64::from(!whole);
        }
    }
    assert!(kept > 0 && lost > 0, "kept {kept}, lost {lost}");
}

#[test]
fn a_durable_write_survives_every_power_cut_after_it() {
    for seed in 0..60 {
        let world = World::with_seed(seed);
        let node = world.add_node("a", DiskFaults::default());
        let done = Rc::new(Cell::new(0u64));
        let progress = Rc::clone(&done);
        node.start(1, move |_: Context<()>| {
            let done = Rc::clone(&progress);
            async move {
                let wal = DirectFile::open("/wal", 1 << 16, WriteBackend::IoUring).await.unwrap();
                for i in 0..16 {
                    let mut frame = AlignedBuf::zeroed(4096);
                    frame.fill(i as u8 + 1);
                    wal.write_durable(i * 4096, vec![frame.freeze()]).await.unwrap();
                    done.set(i + 1);
                }
                std::future::pending::<()>().await;
            }
        });
        let (inside, w) = (node.clone(), world.clone());
        world.run(async move {
            sleep(Duration::from_micros(2000 + w.random_below(15_000))).await;
            inside.power_cut();
            inside.ended().await;
        });
        let content = node.with_disk(|disk| disk.read("/wal")).unwrap_or_default();
        for i in 0..done.get() as usize {
            assert!(content[i * 4096..][..4096].iter().all(|&b| b == i as u8 + 1));
        }
    }
}

/// Runs `f` on a new disk, cuts the power, and returns the surviving files.
fn after_cut<Fut: Future<Output = ()> + 'static>(
    seed: u64,
    faults: DiskFaults,
    f: impl Fn() -> Fut + Clone + 'static,
) -> Vec<String> {
    let world = World::with_seed(seed);
    let node = world.add_node("a", faults);
    node.start(1, move |_: Context<()>| f());
    let inside = node.clone();
    world.run(async move {
        inside.ended().await;
        inside.power_cut();
        sleep(Duration::from_millis(1)).await;
    });
    let files = node.with_disk(|disk| disk.files("*"));
    files.iter().map(|path| path.to_string_lossy().into_owned()).collect()
}

#[test]
fn a_name_that_no_directory_sync_covered_may_be_lost() {
    let made = || async {
        let file = File::open("/new", &OpenOptions::REPLACE).await.unwrap();
        file.write_all_at(0, Bytes::from_static(b"x")).await.unwrap();
        file.sync_data().await.unwrap();
    };
    let outcomes: Vec<_> =
        (0..40).map(|seed| after_cut(seed, DiskFaults::default(), made)).collect();
    assert!(outcomes.iter().any(Vec::is_empty) && outcomes.iter().any(|files| !files.is_empty()));
    let ordered = DiskFaults { ordered_metadata: true, ..DiskFaults::default() };
    assert!((0..40).all(|seed| after_cut(seed, ordered.clone(), made) == ["/new"]));
}

#[test]
fn an_atomic_write_leaves_the_old_or_the_new_content() {
    for crash_at in 1..30 {
        for seed in 0..4 {
            let world = World::with_seed(seed);
            let node = world.add_node("a", DiskFaults::default());
            node.with_disk(|disk| disk.put("/d/f", b"old").unwrap());
            node.crash_at_disk_operation(crash_at, Crash::PowerCut);
            let done = Rc::new(Cell::new(false));
            let seen = Rc::clone(&done);
            node.start(1, move |_: Context<()>| {
                let done = Rc::clone(&seen);
                async move {
                    fs::write_atomic("/d/f", b"newer").await.unwrap();
                    done.set(true);
                }
            });
            let inside = node.clone();
            world.run(async move {
                inside.ended().await;
                inside.power_cut();
                sleep(Duration::from_millis(1)).await;
            });
            let content = node.with_disk(|disk| disk.read("/d/f")).expect("never missing");
            assert!(content == b"newer" || (content == b"old" && !done.get()));
        }
    }
}

#[test]
fn a_kill_keeps_unsynced_writes() {
    let world = World::with_seed(8);
    let node = world.add_node("a", DiskFaults::default());
    node.start(1, |_: Context<()>| async {
        let file = File::open("/f", &OpenOptions::REPLACE).await.unwrap();
        file.write_all_at(0, Bytes::from_static(b"not synced")).await.unwrap();
        std::future::pending::<()>().await;
    });
    let inside = node.clone();
    world.run(async move {
        sleep(Duration::from_millis(5)).await;
        inside.kill();
        inside.ended().await;
    });
    assert_eq!(node.with_disk(|disk| disk.read("/f")).unwrap(), b"not synced");
}

#[test]
fn a_rule_matches_the_current_path_of_an_open_file() {
    let world = World::with_seed(9);
    let node = world.add_node("a", DiskFaults::default());
    node.with_disk(|disk| {
        disk.fail(FaultRule {
            path: "*.log".to_owned(),
            operation: DiskOperation::Sync,
            error: ErrorKind::Other,
            times: 1,
        });
    });
    node.start(1, |_: Context<()>| async {
        let file = File::open("/new.tmp", &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        file.sync_data().await.unwrap();
        fs::rename("/new.tmp", "/a.log").await.unwrap();
        assert!(file.sync_data().await.is_err());
    });
    let inside = node.clone();
    world.run(async move { inside.ended().await });
    assert_eq!(node.with_disk(|disk| disk.rules()), 0);
}

#[test]
fn injected_disk_faults_hit_their_paths_and_a_failed_sync_is_never_repaired() {
    let world = World::with_seed(9);
    let node = world.add_node(
        "a",
        DiskFaults { keep_unsynced_sector: 0.0, tear_sector: 0.0, ..DiskFaults::default() },
    );
    node.with_disk(|disk| {
        disk.fail(FaultRule {
            path: "*.log".to_owned(),
            operation: DiskOperation::Sync,
            error: ErrorKind::Other,
            times: 1,
        });
    });
    node.start(1, |_: Context<()>| async {
        let other = File::open("/a.index", &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        other.sync_data().await.unwrap();
        let file = File::open("/a.log", &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        fs::sync_dir("/").await.unwrap();
        file.write_all_at(0, Bytes::from_static(b"gone")).await.unwrap();
        assert!(file.sync_data().await.is_err());
        assert_eq!(file.read_at(0, 4).await.unwrap(), "gone");
        file.write_all_at(4096, Bytes::from_static(b"kept")).await.unwrap();
        file.sync_data().await.unwrap();
    });
    let inside = node.clone();
    world.run(async move {
        inside.ended().await;
        inside.power_cut();
        sleep(Duration::from_millis(1)).await;
    });
    let content = node.with_disk(|disk| disk.read("/a.log")).unwrap();
    assert_eq!(content[..4], [0; 4], "the page was marked clean and never written");
    assert_eq!(content[4096..], *b"kept");
}

#[test]
fn a_full_disk_and_flipped_bits_are_seen() {
    let world = World::with_seed(10);
    let node = world.add_node("a", DiskFaults { capacity: 10_000, ..DiskFaults::default() });
    node.start(1, |_: Context<()>| async {
        let file = File::open("/f", &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        file.write_all_at(0, Bytes::from(vec![0; 9000])).await.unwrap();
        let full = file.write_all_at(9000, Bytes::from(vec![0; 2000])).await.unwrap_err();
        assert_eq!(full.kind(), ErrorKind::StorageFull);
        file.write_all_at(100, Bytes::from(vec![1; 2000])).await.unwrap();
        assert_eq!(fs::disk_space("/").await.unwrap().available, 1000);
    });
    let inside = node.clone();
    world.run(async move { inside.ended().await });
    assert!(node.with_disk(|disk| disk.flip_bit("/f", 5000, 3)));
    assert_eq!(node.with_disk(|disk| disk.read("/f")).unwrap()[5000], 8);
}

#[test]
fn a_backup_replaces_a_directory_durably_and_also_on_another_node() {
    let world = World::with_seed(1);
    let nodes = ["a", "b"].map(|name| world.add_node(name, DiskFaults::default()));
    let backup = nodes[0].with_disk(|disk| {
        disk.put("/data/t-0/log", b"old").unwrap();
        disk.make_dir("/data/empty").unwrap();
        let backup = disk.back_up("/data");
        for path in ["/data/t-0/log", "/data/t-1/log", "/other"] {
            disk.put(path, b"new").unwrap();
        }
        backup
    });
    for node in &nodes {
        node.with_disk(|disk| {
            disk.restore("/data", &backup).unwrap();
            assert_eq!(disk.files("/data/"), [std::path::Path::new("/data/t-0/log")]);
            assert_eq!(disk.stable("/data/t-0/log").unwrap(), b"old");
            disk.move_dir("/data/empty", "/moved").unwrap();
        });
    }
    assert_eq!(nodes[0].with_disk(|disk| disk.read("/other")).unwrap(), b"new");
}
