//! A drive has little more free space than its reserve. Each time it becomes full, produce fails and
//! leadership moves.

use super::sick_disks::within;
use super::{STEP_TIMEOUT, Trio, on_cluster};
use runtime::time::{Instant, sleep};
use std::time::Duration;

/// The WAL is erased once a second.
const SETTINGS: &str = "millrace.disk.reserve.bytes=8388608\nmillrace.wal.file.bytes=4194304\n\
    millrace.checkpoint.interval.ms=500\nlog.retention.check.interval.ms=1000";
const RESERVE_BYTES: u64 = 8 << 20;
const BELOW_RESERVE_BYTES: u64 = RESERVE_BYTES - (1 << 20);
/// A full drive recovers with this much free space, but has no room for another WAL file.
const ABOVE_RESERVE_BYTES: u64 = RESERVE_BYTES + (2 << 20);
const SEVERAL_ERASURES: Duration = Duration::from_secs(10);

/// Runs `test` under a light load, beginning before the first erasure.
fn with_producers(test: impl AsyncFnOnce(&Trio) + 'static) {
    on_cluster(1, SETTINGS, async move |trio| {
        let _producers = [0, 1, 2].map(|index| trio.produce(index, Duration::from_millis(200)));
        test(&trio).await;
    });
}

/// Another program takes the space of the first node's drive, or gives it back.
fn leave_free(trio: &Trio, bytes: u64) {
    trio.nodes[0].with_disk(|disk| disk.faults_mut().capacity = disk.used() + bytes);
}

fn is_full(trio: &Trio) -> bool {
    trio.context(0).drives.is_any_full()
}

async fn fill_drive(trio: &Trio) {
    leave_free(trio, BELOW_RESERVE_BYTES);
    within(STEP_TIMEOUT, Instant::now(), "the drive is full", || is_full(trio)).await;
}

/// Waits until the drive has space, and checks that it keeps that space.
async fn assert_drive_recovers(trio: &Trio) {
    within(STEP_TIMEOUT, Instant::now(), "the drive has space", || !is_full(trio)).await;

    let began = Instant::now();
    while began.elapsed() < SEVERAL_ERASURES {
        assert!(!is_full(trio), "the drive is full again after {:?}", began.elapsed());
        sleep(Duration::from_millis(20)).await;
    }
}

/// Under this load, only an erasure moves a stream to its next file so soon.
async fn wait_for_erasure(trio: &Trio) {
    let wal_files = || trio.nodes[0].with_disk(|disk| disk.files("*.wal"));
    let before = wal_files();
    within(SEVERAL_ERASURES, Instant::now(), "the WAL is erased", || wal_files() != before).await;
}

#[test]
fn erasing_the_wal_does_not_fill_a_drive_that_has_just_recovered() {
    with_producers(async |trio| {
        // No stream has a spare file yet, so its first erasure needs a new one.
        fill_drive(trio).await;
        leave_free(trio, ABOVE_RESERVE_BYTES);
        assert_drive_recovers(trio).await;

        leave_free(trio, 8 * RESERVE_BYTES);
        wait_for_erasure(trio).await;
    });
}

#[test]
fn a_full_drive_recovers_by_deleting_the_files_that_erasures_have_added() {
    with_producers(async |trio| {
        sleep(SEVERAL_ERASURES).await;
        fill_drive(trio).await;
        assert_drive_recovers(trio).await;

        leave_free(trio, 8 * RESERVE_BYTES);
        wait_for_erasure(trio).await;
    });
}

#[test]
fn an_erasure_that_adds_no_file_needs_no_free_space() {
    with_producers(async |trio| {
        sleep(SEVERAL_ERASURES).await;
        leave_free(trio, ABOVE_RESERVE_BYTES);
        sleep(SEVERAL_ERASURES).await;

        wait_for_erasure(trio).await;
        assert!(!is_full(trio));
    });
}
