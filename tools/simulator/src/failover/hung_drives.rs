//! The probe of each drive: what it does to leaderships, and what health says.

use super::extents::TWO_DRIVES;
use super::mutants::assert_caught;
use super::sick_disks::within;
use super::{RETRY_PAUSE, STEP_TIMEOUT, Trio, on_cluster};
use crate::wire::Connection;
use protocol::health::{self, Query};
use runtime::Mutant;
use runtime::time::{Instant, sleep, timeout};
use serde_json::{Value, json};
use std::rc::Rc;
use std::time::Duration;

const DRIVES: [&str; 3] = ["/data/a", "/data/b", "/data/c"];
/// The two shards leave one drive without a WAL.
const THREE_DRIVES: &str = "log.dirs=/data/a,/data/b,/data/c\nmillrace.wal.copies=1";
const LEAVE_MAX: Duration = Duration::from_secs(5);
/// The deadline of a probe, and the time until the next test write.
const NOTICE_MAX: Duration = Duration::from_secs(7);
const RESPONSE_MAX: Duration = Duration::from_secs(3);

/// What a node reports.
#[derive(Debug)]
struct Health {
    problems: Vec<Value>,
    warnings: Vec<Value>,
}

impl Health {
    fn is_silent(&self) -> bool {
        self.problems.is_empty() && self.warnings.is_empty()
    }

    fn drives(&self, kind: &str) -> Value {
        let found = self.problems.iter().chain(&self.warnings).find(|it| it["kind"] == kind);
        found.map_or(Value::Null, |it| it["drives"].clone())
    }

    /// Every step is the repair of the storage.
    fn assert_blames_only(&self, hung: &Value) {
        assert_eq!(self.drives("stalled-disks"), *hung, "{self:?}");
        let is_repair = |it: &Value| it["next_step"].to_string().contains("storage that hangs");
        assert!(self.problems.iter().all(is_repair), "{self:?}");
    }
}

impl Trio {
    async fn health(&self, asked: usize) -> Health {
        let mut connection = Connection::open(self.address(asked)).await.unwrap();
        let response = timeout(RESPONSE_MAX, connection.call(&Query::Report.request())).await;
        let response = response.expect("health responds promptly").unwrap();
        let report: Value = serde_json::from_slice(health::result(&response).unwrap().1).unwrap();
        let list = |it: &Value| it.as_array().unwrap().clone();
        let problems = [list(&report["availability"]["problems"]), list(&report["problems"])];
        Health { problems: problems.concat(), warnings: list(&report["warnings"]) }
    }

    async fn wait_until_healthy(&self) {
        let began = Instant::now();
        while let health = self.health(0).await
            && !health.is_silent()
        {
            assert!(began.elapsed() < STEP_TIMEOUT, "{health:?}");
            sleep(Duration::from_millis(250)).await;
        }
    }

    fn give_each_drive_a_device(&self, index: usize) {
        self.set_disk(index, |it| it.volumes = DRIVES.map(|dir| (dir.into(), it.capacity)).into());
    }

    fn has_wal(&self, index: usize, drive: &str) -> bool {
        let pattern = format!("{drive}/.millrace/wal-");
        !self.nodes[index].with_disk(|disk| disk.files(&pattern)).is_empty()
    }
}

/// Restarts the nodes with a device for each drive. Returns the leader of the partition.
async fn separate_drives(trio: &Rc<Trio>) -> usize {
    // A file keeps the device that it was opened on.
    for index in 0..3 {
        trio.nodes[index].kill();
        trio.nodes[index].ended().await;
        trio.give_each_drive_a_device(index);
        trio.start(index);
        trio.settle().await;
    }
    let (leader, _) = trio.connect_to_leader().await;
    trio.settle().await;
    leader
}

fn hang_a_drive_with_a_wal(is_busy: bool) {
    on_cluster(1, THREE_DRIVES, async move |trio| {
        let sick = separate_drives(&trio).await;
        let (other, id) = ((sick + 1) % 3, trio.context(sick).node_id());
        let image = || trio.context(other).metrics.image().unwrap();
        let leads = || image().groups.values().any(|group| group.leader == Some(id));
        assert!(leads());
        let _producers = is_busy.then(|| trio.produce_everywhere());

        let drive = DRIVES.into_iter().find(|it| trio.has_wal(sick, it)).unwrap();
        trio.set_disk(sick, |disk| disk.hung = Some(drive));
        let began = Instant::now();
        within(LEAVE_MAX, began, "it gives up leadership", || !leads()).await;
        within(STEP_TIMEOUT, began, "it is fenced", || image().is_fenced(id)).await;
        let health = trio.health(other).await;
        assert!(health.problems.iter().any(|it| it["kind"] == "fenced-nodes"), "{health:?}");
        health.assert_blames_only(&json!([{ "node": sick, "path": drive }]));

        trio.set_disk(sick, |disk| disk.hung = None);
        trio.settle().await;
        trio.wait_until_healthy().await;
    });
}

#[test]
fn a_hung_drive_with_a_wal_loses_its_leaders_and_is_named() {
    [false, true].into_iter().for_each(hang_a_drive_with_a_wal);
    let scenario = || hang_a_drive_with_a_wal(false);
    assert_caught(Mutant::HungDriveKeepsLeaders, "it gives up leadership", scenario);
}

/// The drive has a replica of the partition, or no replica at all.
fn hang_a_drive_without_a_wal(has_replica: bool, is_busy: bool) {
    on_cluster(1, THREE_DRIVES, async move |trio| {
        let sick = separate_drives(&trio).await;
        let other = (sick + 1) % 3;
        let [with_wal, drive] = [true, false]
            .map(|wanted| DRIVES.into_iter().find(|it| trio.has_wal(sick, it) == wanted).unwrap());
        trio.request_move(sick, ("t", 0), if has_replica { drive } else { with_wal }).await;
        trio.wait_for_moves(sick).await;
        // The old directory is deleted meanwhile.
        sleep(STEP_TIMEOUT).await;
        let _producers = is_busy.then(|| trio.produce_everywhere());

        trio.set_disk(sick, |disk| disk.hung = Some(drive));
        sleep(STEP_TIMEOUT).await;
        let id = trio.context(sick).node_id();
        assert!(trio.context(other).metrics.image().unwrap().is_live(id), "the node has withdrawn");
        let health = trio.health(other).await;
        assert_eq!(health.drives("failed-disks"), json!([{ "node": sick, "path": drive }]));
        assert_eq!(health.drives("stalled-disks"), Value::Null);

        // The others need this node for a majority.
        trio.nodes[other].pause();
        sleep(LEAVE_MAX).await;
        if !has_replica {
            trio.write(("t", 0)).await;
        }
        trio.nodes[other].resume();

        trio.set_disk(sick, |disk| disk.hung = None);
        trio.settle().await;
        trio.wait_until_healthy().await;
    });
}

#[test]
fn a_hung_drive_without_a_wal_fails_and_its_node_goes_on() {
    // Records for a replica on the drive would get a flush stuck there.
    for (has_replica, is_busy) in [(false, false), (false, true), (true, false)] {
        println!("with a replica on the drive: {has_replica}; with a producer: {is_busy}");
        hang_a_drive_without_a_wal(has_replica, is_busy);
    }
}

#[test]
fn a_stall_of_all_drives_fails_none() {
    on_cluster(1, THREE_DRIVES, async |trio| {
        let sick = separate_drives(&trio).await;
        let drive = DRIVES.into_iter().find(|it| !trio.has_wal(sick, it)).unwrap();
        trio.set_disk(sick, |disk| disk.hung = Some(drive));
        sleep(Duration::from_secs(1)).await;
        trio.set_disk(sick, |disk| disk.hung = Some("*"));
        sleep(STEP_TIMEOUT).await;
        assert!(trio.context(sick).drives.listed().iter().all(|drive| drive.is_online()));
    });
}

#[test]
fn health_names_all_disks_if_all_hang_and_no_leadership_moves() {
    for (seed, is_busy) in (1..=6).zip([false, true].into_iter().cycle()) {
        on_cluster(seed, "", async move |trio| {
            let (leader, _) = trio.connect_to_leader().await;
            let _producer = is_busy.then(|| trio.produce(leader, RETRY_PAUSE));
            sleep(Duration::from_millis(trio.world.random_below(2_000))).await;
            let elections = trio.elections();
            (0..3).for_each(|index| trio.set_disk(index, |disk| disk.hung = Some("*")));
            sleep(NOTICE_MAX).await;
            let all = Value::from_iter((0..3).map(|node| json!({ "node": node, "path": "/data" })));
            for asked in 0..3 {
                trio.health(asked).await.assert_blames_only(&all);
            }
            (0..3).for_each(|index| trio.set_disk(index, |disk| disk.hung = None));
            trio.wait_until_healthy().await;
            assert_eq!(trio.elections(), elections);
        });
    }
}

#[test]
fn equally_slow_disks_move_no_leadership_from_the_only_busy_node() {
    on_cluster(1, "", async |trio| {
        super::busy::create_on(&trio, "sole", 1, "standard", &[0]).await;
        super::busy::create_on(&trio, "led", 1, "standard", &[0, 1, 2]).await;
        let elections = trio.elections();
        for sync_ms in [300, 600, 1_000, 3_000, 8_000] {
            let time = Duration::from_millis(sync_ms);
            (0..3).for_each(|index| trio.set_disk(index, |it| it.sync = time..time + time / 4));
            // The batches that are given up queue behind the write in flight.
            for _ in 0..300 {
                let offer = trio.offer(0, ("sole", 0), crate::batches::of_size(256));
                let _ = timeout(Duration::from_millis(100), offer).await;
            }
            assert_eq!(trio.elections(), elections, "at {sync_ms} ms");
        }
    });
}

/// The probe waits without end, as behind a long queue, while the drive completes other writes.
fn starve_the_probe() {
    on_cluster(1, TWO_DRIVES, async |trio| {
        let (leader, _) = trio.connect_to_leader().await;
        let (elections, _producer) = (trio.elections(), trio.produce(leader, RETRY_PAUSE));
        trio.set_disk(leader, |disk| disk.hung = Some("/data/a/.millrace/probe"));
        sleep(2 * NOTICE_MAX).await;
        assert!(trio.elections() == elections, "leadership has moved");
        let health = trio.health(leader).await;
        assert!(health.problems.is_empty(), "{health:?}");
        assert_eq!(health.drives("slow-disks"), json!([{ "node": leader, "path": "/data/a" }]));
    });
}

#[test]
fn a_saturated_drive_is_only_slow() {
    starve_the_probe();
    assert_caught(Mutant::SaturatedDriveHangs, "leadership has moved", starve_the_probe);
}

#[test]
fn a_process_that_is_paused_during_a_check_does_not_blame_its_drive() {
    on_cluster(1, "", async |trio| {
        trio.set_disk(0, |disk| disk.hung = Some("/data/meta.properties"));
        sleep(Duration::from_millis(300)).await;
        trio.nodes[0].pause();
        sleep(STEP_TIMEOUT).await;
        trio.nodes[0].resume();
        sleep(Duration::from_millis(300)).await;
        assert_eq!(trio.context(0).drives.listed()[0].condition(), None);
        assert_eq!(trio.context(0).problems.list(), []);
    });
}
