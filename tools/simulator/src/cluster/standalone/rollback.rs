//! Scenarios at the end of half of the single-node runs: the node, its WAL or one of its drives is
//! put back to a snapshot that was taken while it ran.
//!
//! Whatever the node then forgets, it must not destroy a last copy ([`crate::cluster::last_copy`]).

use super::SoleNode;
use crate::cluster::Cluster;
use runtime::sim::{Backup, Crash};
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

const FIRST_DRIVE: &str = "/data";
const SECOND_DRIVE: &str = "/second";
/// New partitions go to the second drive.
const TWO_DRIVES: &str = "log.dirs=/data,/second\ncordoned.log.dirs=/data\n";
/// The batches of the topic `before` that precede the snapshot, and those that follow it.
const BATCHES_BEFORE: i64 = 3;
const BATCHES_AFTER: i64 = 20;
/// Long enough for a start, a flush, and the removal of deleted files.
const SETTLE_TIME: Duration = Duration::from_secs(5);
const FINISH_TIMEOUT: Duration = Duration::from_secs(300);

pub async fn roll_back(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.plan.is_standalone() {
        return Ok(());
    }
    // A node that is put back forgets entries that it has committed.
    raft_group::observer::observe(None);
    let shards = 1 + cluster.plan.choice("rollback shards", 3) as usize;
    let scenario = Rollback { sole: SoleNode::of(cluster.clone()), shards };
    let ended = async {
        match cluster.plan.choice("rollback", 8) {
            0 => scenario.node().await,
            1 => scenario.wal().await,
            2 => scenario.drive().await,
            3 => scenario.fork().await,
            _ => Ok(()),
        }
    };
    let late = |_| format!("the node did not get over a snapshot in {FINISH_TIMEOUT:?}");
    timeout(FINISH_TIMEOUT, ended).await.map_err(late)?
}

struct Rollback {
    sole: SoleNode,
    shards: usize,
}

impl Rollback {
    /// The node continues from the snapshot.
    async fn node(&self) -> Result<(), String> {
        let snapshot = self.write_past_a_snapshot("", "/").await;
        self.crash().await;
        self.put_back("/", &snapshot);
        self.sole.cluster.mark("a node was put back to a snapshot");
        self.continues_at(BATCHES_BEFORE).await
    }

    /// The node continues from the snapshot, and keeps the newer records as strays.
    async fn wal(&self) -> Result<(), String> {
        const PRIVATE: &str = "/data/.millrace";
        let snapshot = self.write_past_a_snapshot("", PRIVATE).await;
        self.sole.stop().await;
        self.put_back(PRIVATE, &snapshot);
        self.sole.cluster.mark("a WAL was put back to a snapshot");
        self.continues_at(BATCHES_BEFORE).await
    }

    /// The node continues from the other drive's copy of its WAL.
    async fn drive(&self) -> Result<(), String> {
        let snapshot = self.write_past_a_snapshot(TWO_DRIVES, FIRST_DRIVE).await;
        self.crash().await;
        self.put_back(FIRST_DRIVE, &snapshot);
        self.sole.cluster.mark("a drive was put back to a snapshot");
        self.continues_at(BATCHES_BEFORE + BATCHES_AFTER).await
    }

    /// The node runs on the snapshot alone. It then refuses to start with both drives, and the
    /// other one still has everything.
    async fn fork(&self) -> Result<(), String> {
        let (sole, shards) = (&self.sole, self.shards);
        let snapshot = self.write_past_a_snapshot(TWO_DRIVES, FIRST_DRIVE).await;
        self.crash().await;
        self.put_back(FIRST_DRIVE, &snapshot);
        let mount =
            |from, to| sole.node.with_disk(|disk| disk.move_dir(from, to)).expect("a drive");
        mount(SECOND_DRIVE, "/away");
        sole.start(shards);
        sleep(SETTLE_TIME).await;
        mount("/away", SECOND_DRIVE);
        sleep(SETTLE_TIME).await;
        self.crash().await;
        sole.start(shards);
        let _ = timeout(SETTLE_TIME, sole.node.ended()).await;
        let reason = sole.cluster.take_exit_error(0);
        if !reason.as_ref().is_some_and(|it| it.contains("each hold writes that the other lacks")) {
            return Err(format!("a start with the drives of two histories ended with {reason:?}"));
        }
        sole.cluster.mark("a fork of two drives stopped a start");
        sole.settings.set("log.dirs=/second\n");
        self.continues_at(BATCHES_BEFORE + BATCHES_AFTER).await
    }

    /// Restarts the node with `settings`, and writes before and after taking a snapshot of `dir`.
    async fn write_past_a_snapshot(&self, settings: &'static str, dir: &str) -> Backup {
        let sole = &self.sole;
        self.sole.stop().await;
        sole.settings.set(settings);
        sole.start(self.shards);
        sole.create_topic("before", 1, Vec::new()).await;
        self.write("before", BATCHES_BEFORE).await;
        self.pause().await;
        let snapshot = sole.node.with_disk(|disk| disk.back_up(dir));
        self.write("before", BATCHES_AFTER).await;
        sole.create_topic("after", 1, Vec::new()).await;
        self.write("after", BATCHES_BEFORE).await;
        self.pause().await;
        snapshot
    }

    /// Starts the node, and checks the offset of the next batch.
    async fn continues_at(&self, expected: i64) -> Result<(), String> {
        self.sole.start(self.shards);
        let offset = self.write("before", 1).await;
        sleep(SETTLE_TIME).await;
        self.sole.stop().await;
        match offset == expected {
            true => Ok(()),
            false => Err(format!("after a snapshot, a log continued at {offset}, not {expected}")),
        }
    }

    /// Writes batches of one record; returns the last offset.
    async fn write(&self, topic: &str, batches: i64) -> i64 {
        let mut last = -1;
        for _ in 0..batches {
            last = self.sole.write(topic, 0, 2_000).await;
        }
        last
    }

    /// Waits for up to two checkpoints.
    async fn pause(&self) {
        let cluster = &self.sole.cluster;
        sleep(Duration::from_millis(cluster.below(2 * cluster.plan.checkpoint_ms))).await;
    }

    fn put_back(&self, dir: &str, snapshot: &Backup) {
        self.sole.node.with_disk(|disk| disk.restore(dir, snapshot)).expect("a directory");
    }

    async fn crash(&self) {
        self.sole.crash([Crash::Kill, Crash::PowerCut][self.sole.cluster.below(2) as usize]).await;
    }
}
