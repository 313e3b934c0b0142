//! Scenarios at the end of half of the single-node runs: the node, its WAL or one of its drives is
//! put back to a snapshot that was taken while it ran.
//!
//! Whatever the node then forgets, it must not destroy a last copy ([`crate::last_copy`]).

use crate::cluster::choice;
use crate::faults::start_with;
use crate::run::Run;
use crate::shared::RETRY_PAUSE;
use crate::topics::create_topic;
use crate::workload::{build, send_once};
use record::ProducerFields;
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

pub async fn run(run: &Rc<Run>) -> Result<(), String> {
    let shards = 1 + choice(run.world.seed(), "rollback shards", 3) as usize;
    let scenario = Rollback { run, shards };
    match choice(run.world.seed(), "rollback", 8) {
        0 => scenario.node().await,
        1 => scenario.wal().await,
        2 => scenario.drive().await,
        3 => scenario.fork().await,
        _ => Ok(()),
    }
}

struct Rollback<'a> {
    run: &'a Rc<Run>,
    shards: usize,
}

impl Rollback<'_> {
    /// The node continues from the snapshot.
    async fn node(&self) -> Result<(), String> {
        let snapshot = self.write_past_a_snapshot("", "/").await?;
        self.crash().await;
        self.put_back("/", &snapshot);
        self.run.mark("a node was put back to a snapshot");
        self.continues_at(BATCHES_BEFORE).await
    }

    /// The node continues from the snapshot, and keeps the newer records as strays.
    async fn wal(&self) -> Result<(), String> {
        const PRIVATE: &str = "/data/.millrace";
        let snapshot = self.write_past_a_snapshot("", PRIVATE).await?;
        self.stop().await;
        self.put_back(PRIVATE, &snapshot);
        self.run.mark("a WAL was put back to a snapshot");
        self.continues_at(BATCHES_BEFORE).await
    }

    /// The node continues from the other drive's copy of its WAL.
    async fn drive(&self) -> Result<(), String> {
        let snapshot = self.write_past_a_snapshot(TWO_DRIVES, FIRST_DRIVE).await?;
        self.crash().await;
        self.put_back(FIRST_DRIVE, &snapshot);
        self.run.mark("a drive was put back to a snapshot");
        self.continues_at(BATCHES_BEFORE + BATCHES_AFTER).await
    }

    /// The node runs on the snapshot alone. It then refuses to start with both drives, and the
    /// other one still has everything.
    async fn fork(&self) -> Result<(), String> {
        let Rollback { run, shards } = *self;
        let snapshot = self.write_past_a_snapshot(TWO_DRIVES, FIRST_DRIVE).await?;
        self.crash().await;
        self.put_back(FIRST_DRIVE, &snapshot);
        let mount = |from, to| run.node.with_disk(|disk| disk.move_dir(from, to)).expect("a drive");
        mount(SECOND_DRIVE, "/away");
        start_with(run, shards);
        sleep(SETTLE_TIME).await;
        mount("/away", SECOND_DRIVE);
        sleep(SETTLE_TIME).await;
        self.crash().await;
        start_with(run, shards);
        let _ = timeout(SETTLE_TIME, run.node.ended()).await;
        let reason = run.context.take().and_then(|it| it.failure.get().cloned());
        if !reason.as_ref().is_some_and(|it| it.contains("each hold writes that the other lacks")) {
            return Err(format!("a start with the drives of two histories ended with {reason:?}"));
        }
        run.mark("a fork of two drives stopped a start");
        run.settings.set("log.dirs=/second\n");
        self.continues_at(BATCHES_BEFORE + BATCHES_AFTER).await
    }

    /// Restarts the node with `settings`, and writes before and after taking a snapshot of `dir`.
    async fn write_past_a_snapshot(
        &self,
        settings: &'static str,
        dir: &str,
    ) -> Result<Backup, String> {
        let run = self.run;
        self.stop().await;
        run.settings.set(settings);
        start_with(run, self.shards);
        create_topic(run, "before", 1, Vec::new()).await?;
        self.write("before", BATCHES_BEFORE).await;
        sleep(Duration::from_millis(run.below(2 * run.plan.checkpoint_ms))).await;
        let snapshot = run.node.with_disk(|disk| disk.back_up(dir));
        self.write("before", BATCHES_AFTER).await;
        create_topic(run, "after", 1, Vec::new()).await?;
        self.write("after", BATCHES_BEFORE).await;
        sleep(Duration::from_millis(run.below(2 * run.plan.checkpoint_ms))).await;
        Ok(snapshot)
    }

    /// Starts the node, and checks the offset of the next batch.
    async fn continues_at(&self, expected: i64) -> Result<(), String> {
        start_with(self.run, self.shards);
        let offset = self.write("before", 1).await;
        sleep(SETTLE_TIME).await;
        self.stop().await;
        match offset == expected {
            true => Ok(()),
            false => Err(format!("after a snapshot, a log continued at {offset}, not {expected}")),
        }
    }

    /// Writes batches of one record; returns the last offset.
    async fn write(&self, topic: &str, batches: i64) -> i64 {
        let (run, at, mut last) = (self.run, (topic.to_owned(), 0), -1);
        for _ in 0..batches {
            let values = [run.value()];
            let records = build(&values, ProducerFields::default(), 2_000);
            last = loop {
                match send_once(&mut run.connect().await, &at, records.clone()).await {
                    Ok((0, offset)) => break offset,
                    _ => sleep(RETRY_PAUSE).await,
                }
            };
            run.last_copies.acknowledged(&at, last, &values, &records);
        }
        last
    }

    fn put_back(&self, dir: &str, snapshot: &Backup) {
        self.run.node.with_disk(|disk| disk.restore(dir, snapshot)).expect("a directory");
    }

    async fn stop(&self) {
        self.run.node.stop();
        self.run.node.ended().await;
    }

    async fn crash(&self) {
        self.run.node.crash([Crash::Kill, Crash::PowerCut][self.run.below(2) as usize]);
        self.run.node.ended().await;
    }
}
