//! Tests that a start keeps two valid copies of each WAL, whatever happens to a drive during it.

use super::SoleNode;
use crate::batches::{build, send_once};
use crate::failover::mutants::assert_caught;
use crate::shared::crash_stride;
use record::ProducerFields;
use runtime::Mutant;
use runtime::sim::{Crash, DiskFaults};
use runtime::task::{Class, spawn};
use runtime::time::{sleep, timeout};
use std::cell::Cell;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

const DRIVES: [&str; 2] = ["/data/a", "/data/b"];
const SETTINGS: &str = "log.dirs=/data/a,/data/b\nmillrace.wal.file.bytes=1048576\n";
const SHARDS: usize = 2;
const TOPIC: &str = "kept";
const PARTITIONS: usize = 4;
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// `None` is a clean stop.
const ENDINGS: [Option<Crash>; 3] = [None, Some(Crash::Kill), Some(Crash::PowerCut)];
/// Every case has its own seed, so starts differ in length. A sweep ends after this many that were
/// shorter than the step.
const SHORT_STARTS: usize = 4;

/// A stopped node with two drives, and what its partitions must hold.
struct Run {
    sole: Rc<SoleNode>,
    case: String,
    /// For each partition, its drive and its possible end offsets.
    partitions: Vec<(&'static str, RangeInclusive<i64>)>,
}

/// Runs `test` on a node that was ended amid writes and checkpoints.
fn after<T: 'static>(
    ending: Option<Crash>,
    seed: u64,
    case: &str,
    test: impl AsyncFnOnce(Run) -> T + 'static,
) -> T {
    let mut faults = DiskFaults::default();
    faults.volumes.extend(DRIVES.map(|drive| (drive.into(), faults.capacity)));
    let sole = SoleNode::for_test(seed, faults, |plan| plan.checkpoint_ms = 100);
    sole.settings.set(SETTINGS);
    let (within, case) = (sole.clone(), format!("{case}, after {ending:?}, seed {seed}"));
    sole.cluster.world.run(async move {
        let partitions = write_until_the_end(&within, ending).await;
        test(Run { sole: within, case, partitions }).await
    })
}

async fn write_until_the_end(
    sole: &Rc<SoleNode>,
    ending: Option<Crash>,
) -> Vec<(&'static str, RangeInclusive<i64>)> {
    sole.start(SHARDS);
    sole.create_topic(TOPIC, PARTITIONS as i32, Vec::new()).await;
    for index in 0..PARTITIONS {
        sole.write(TOPIC, index as i32, 100).await;
    }
    // A checkpoint names the drive of each partition.
    sleep(Duration::from_secs(1)).await;
    let ends = [(); PARTITIONS].map(|()| Rc::new(Cell::new(1)));
    let writers = Vec::from_iter((0..).zip(ends.clone()).map(|(index, end)| {
        let sole = sole.clone();
        spawn(Class::Latency, async move {
            let (mut connection, at) = (sole.connect().await, (TOPIC.to_owned(), index));
            loop {
                let batch = build(&[sole.cluster.value()], ProducerFields::default(), 40_000);
                let Ok((0, offset)) = send_once(&mut connection, &at, batch).await else { return };
                end.set(offset + 1);
                sleep(Duration::from_millis(5)).await;
            }
        })
    }));
    sleep(Duration::from_millis(20 + sole.cluster.below(200))).await;
    match ending {
        Some(crash) => sole.node.crash_at_disk_operation(1 + sole.cluster.below(40), crash),
        None => sole.node.stop(),
    }
    sole.node.ended().await;
    drop(writers);
    let partition = |(index, end): (usize, &Rc<Cell<i64>>)| {
        let files = sole.node.with_disk(|disk| disk.files(&format!("/{TOPIC}-{index}/")));
        let drive = DRIVES.into_iter().find(|drive| files[0].starts_with(drive)).unwrap();
        // One write may have been stored without an acknowledgement.
        (drive, end.get()..=end.get() + 1)
    };
    ends.iter().enumerate().map(partition).collect()
}

impl Run {
    /// Starts the node, and waits until it serves or has exited. Returns whether it serves.
    async fn start(&self) -> bool {
        let SoleNode { cluster, node, .. } = &*self.sole;
        self.sole.start(SHARDS);
        let decided = async {
            while node.is_running() && !cluster.is_ready(0) {
                sleep(Duration::from_millis(1)).await;
            }
        };
        assert!(timeout(STEP_TIMEOUT, decided).await.is_ok(), "{}: the start hangs", self.case);
        node.is_running()
    }

    async fn assert_starts(&self) {
        let serves = self.start().await;
        let error = self.sole.cluster.take_exit_error(0);
        assert!(serves, "{}: the node does not start: {error:?}", self.case);
    }

    /// Cuts the power and destroys a drive. The other drive must have all its partitions' records.
    async fn assert_survives_without(&self, lost: &str) {
        self.sole.crash(Crash::PowerCut).await;
        self.sole.node.with_disk(|disk| {
            disk.faults_mut().dying = None;
            disk.delete(Path::new(lost)).unwrap();
        });
        self.assert_starts().await;
        let kept = Vec::from_iter((0..).zip(&self.partitions).filter(|(_, it)| it.0 != lost));
        assert!(!kept.is_empty());
        for (index, (_, ends)) in kept {
            let end = timeout(STEP_TIMEOUT, self.sole.write(TOPIC, index, 100)).await.ok();
            let is_complete = end.is_some_and(|end| ends.contains(&end));
            assert!(is_complete, "{}: partition {index} ends at {end:?}, not {ends:?}", self.case);
        }
    }

    fn files(&self, pattern: &str) -> Vec<PathBuf> {
        self.sole.node.with_disk(|disk| disk.files(pattern))
    }

    fn assert_two_current_copies(&self) {
        for shard in 0..SHARDS {
            let markers = self.files(&format!("/wal-{shard}/copy-"));
            let are_two = markers.len() == 2 && markers[0].file_name() == markers[1].file_name();
            assert!(are_two, "{}: a WAL has lost a copy: {markers:?}", self.case);
        }
    }

    /// Makes a sector unreadable in every WAL file of a drive, this many blocks before the end. Only
    /// files whose frames do not come close are affected.
    fn spoil_unused_sectors(&self, drive: &str, blocks_from_end: usize) {
        let mut spoiled = 0;
        for path in self.files(&format!("{drive}/*.wal")) {
            self.sole.node.with_disk(|disk| {
                let content = disk.read(&path).unwrap();
                let at = content.len().saturating_sub(blocks_from_end * 4096);
                if at > 64 << 10 && content[at - (64 << 10)..].iter().all(|byte| *byte == 0) {
                    disk.make_unreadable(&path, at as u64);
                    spoiled += 1;
                }
            });
        }
        assert!(spoiled > 0, "{}: no WAL file has an unused end", self.case);
    }
}

/// Calls `is_reached` with the steps of a start, until it has missed a few.
fn sweep(stride: usize, is_reached: impl Fn(u64) -> bool) {
    let missed = (1..).step_by(stride).filter(|step| !is_reached(*step));
    let last = missed.take(SHORT_STARTS).last().unwrap();
    assert!(last > 50, "a start has only {last} steps");
}

/// Returns whether the drive died before the node served.
fn drive_dies(ending: Option<Crash>, drive: &'static str, step: u64) -> bool {
    after(ending, step, &format!("{drive} dies at step {step}"), async move |run| {
        run.sole.node.with_disk(|disk| disk.faults_mut().dying = Some((drive, step - 1)));
        run.assert_starts().await;
        let is_dead = run.sole.node.with_disk(|disk| disk.faults().dying == Some((drive, 0)));
        run.assert_survives_without(drive).await;
        is_dead
    })
}

#[test]
fn a_drive_may_die_at_any_step_of_the_start_after_a_power_cut_a_kill_or_a_stop() {
    for ending in ENDINGS {
        for drive in DRIVES {
            sweep(crash_stride(17), |step| drive_dies(ending, drive, step));
        }
    }
}

#[test]
fn a_start_that_mounts_one_copy_does_not_survive_the_death_of_its_drive() {
    assert_caught(Mutant::StartMountsOneWalCopy, "dies at step", || {
        sweep(7, |step| drive_dies(None, DRIVES[0], step));
    });
}

#[test]
fn a_power_cut_at_any_step_of_a_start_leaves_two_valid_copies() {
    for ending in ENDINGS {
        sweep(crash_stride(11), |step| {
            after(ending, step, &format!("a power cut at step {step}"), async move |run| {
                run.sole.node.crash_at_disk_operation(step, Crash::PowerCut);
                let is_cut = !run.start().await;
                run.sole.node.with_disk(|disk| disk.clear_rules());
                run.assert_two_current_copies();
                run.assert_survives_without(DRIVES[run.sole.cluster.below(2) as usize]).await;
                is_cut
            })
        });
    }
}

#[test]
fn unreadable_sectors_that_hold_no_frame_cost_no_copy() {
    let [a, b] = DRIVES;
    let cases = [vec![(a, 1)], vec![(b, 9)], vec![(a, 3), (b, 9)], vec![(a, 5), (b, 5)]];
    let mut seeds = 1..;
    for (ending, sectors) in ENDINGS.into_iter().flat_map(|it| cases.clone().map(|case| (it, case)))
    {
        for lost in DRIVES {
            let (case, sectors) =
                (format!("{sectors:?} are unreadable, {lost} dies"), sectors.clone());
            after(ending, seeds.next().unwrap(), &case, async move |run| {
                sectors.iter().for_each(|(drive, blocks)| run.spoil_unused_sectors(drive, *blocks));
                run.assert_starts().await;
                sleep(Duration::from_secs(7)).await;
                run.assert_two_current_copies();
                run.assert_survives_without(lost).await;
            });
        }
    }
}

#[test]
fn a_copy_whose_files_are_unreadable_is_restored_from_the_other_copy() {
    let files = ["*.wal", "checkpoint", "checkpoint.spare", "*.journal", "stream", "starts"];
    for (seed, (name, sick)) in (1..).zip(files.into_iter().flat_map(|it| [(it, 0), (it, 1)])) {
        let case = format!("{name} on {} is unreadable", DRIVES[sick]);
        after(ENDINGS[seed as usize % 3], seed, &case, async move |run| {
            let paths = run.files(&format!("{}/*/wal-*{name}", DRIVES[sick]));
            assert!(!paths.is_empty(), "{}", run.case);
            run.sole.node.with_disk(|disk| paths.iter().for_each(|it| disk.make_unreadable(it, 0)));
            run.assert_starts().await;
            run.assert_two_current_copies();
            run.assert_survives_without(DRIVES[1 - sick]).await;
        });
    }
}

#[test]
fn a_new_drive_gets_a_copy_of_a_wal_with_unreadable_sectors_after_its_end() {
    after(None, 1, "the only copy has bad sectors", async |run| {
        let [sick, new] = DRIVES;
        run.spoil_unused_sectors(sick, 1);
        run.sole.node.with_disk(|disk| {
            disk.delete(Path::new(new)).and_then(|()| disk.make_dir(new)).unwrap();
        });
        run.assert_starts().await;
        run.assert_two_current_copies();
        run.sole.stop().await;
        run.sole.node.with_disk(|disk| disk.delete(Path::new(sick))).unwrap();
        run.assert_starts().await;
    });
}

#[test]
fn a_start_keeps_the_copy_on_a_drive_that_is_full() {
    for (index, full) in DRIVES.into_iter().enumerate() {
        after(None, 1, "a drive is full", async move |run| {
            run.sole.node.with_disk(|disk| {
                disk.faults_mut().volumes[index].1 = disk.used_below(full);
            });
            run.assert_starts().await;
            run.assert_two_current_copies();
        });
    }
}

#[test]
fn a_new_drive_gets_a_copy_of_a_wal_with_an_unreadable_sector_before_its_checkpoint() {
    after(None, 1, "the only copy has a bad sector in a released frame", async |run| {
        let [sick, new] = DRIVES;
        run.sole.node.with_disk(|disk| {
            for path in disk.files(&format!("{sick}/*.wal")) {
                disk.make_unreadable(&path, 4096);
            }
            disk.delete(Path::new(new)).and_then(|()| disk.make_dir(new)).unwrap();
        });
        run.assert_starts().await;
        run.assert_two_current_copies();
    });
}

#[test]
fn a_superseded_copy_stays_while_the_current_copy_is_unreadable() {
    after(None, 1, "the current copy is unreadable", async |run| {
        let [current, old] = DRIVES;
        run.sole.node.with_disk(|disk| disk.move_dir(old, "/away")).unwrap();
        run.assert_starts().await;
        run.sole.stop().await;
        run.sole.node.with_disk(|disk| {
            disk.move_dir("/away", old).unwrap();
            disk.make_unreadable(&Path::new(current).join(".millrace/wal-0/checkpoint"), 0);
        });
        let before = run.files(&format!("{old}/.millrace/wal-0/"));
        assert!(!run.start().await);
        assert_eq!(run.files(&format!("{old}/.millrace/wal-0/")), before);
    });
}
