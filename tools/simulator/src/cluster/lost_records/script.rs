//! The steps with which a script loses runs and brings them back. It names the replicas `A`, which
//! has led, `B` and `C`; `S` is a spare node.

use super::super::lost_replicas::operator;
use super::super::{configs, drives, reassign, single_records, stored, stubs};
use super::stage::{Layout, PAUSE, Sent, Stage};
use crate::shared::Verdict;
use Step::*;
use protocol::ErrorCode;
use protocol::messages::BrokerId;
use runtime::sim::{Disk, DiskOperation, FaultRule};
use runtime::time::{sleep, timeout};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

/// Long enough for a node to accept a drive and rebuild a replica.
const REBUILD_TIME: Duration = Duration::from_secs(6);

type Nodes = &'static str;

#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// Writes runs 0 to 2, and a small batch after runs 1 and 2.
    Write,
    /// Only `A` gets run 0.
    WriteUncommitted,
    /// Fills the backlog until `A` flushes the runs to its spill log, which must then be durable.
    Spill,
    CutPower(Nodes),
    Stop(Nodes),
    Start(Nodes),
    /// Starts `A` as after `millrace recover`, while a drive is unmounted.
    StartAlone,
    /// Takes away the drive that does not have the partition.
    UnmountOther(Nodes),
    /// Removes all runs from the segment.
    Truncate(Nodes),
    Corrupt(Nodes, usize),
    /// Puts the last truncated segment into a stray, with this added to its leader epochs.
    Restore(Nodes, u8),
    Unmount(Nodes),
    Mount(Nodes),
    /// Mounts an empty drive in the place of the last unmounted one.
    Replace(Nodes),
    FailReads(Nodes),
    /// Writes and syncs in the partition's directory fail.
    FailDirectory(Nodes),
    ClearFaults(Nodes),
    /// Waits for as long as a rebuild may take.
    Wait,
    /// Makes this node the only replica.
    Reassign(Nodes),
    Expel(Nodes),
    /// Moves the runs to the object store.
    Upload,
    /// The partition stays offline without `discard.lost`, and then starts after the runs.
    Discard,
    /// Returns this many microseconds after the first stub was made.
    AwaitStub(u64),
    AwaitOffline(Nodes, bool),
    /// Health reports a loss, and no run is served or acknowledged.
    Reported,
    /// These runs are lost, and all other batches are readable.
    Lost(&'static [usize]),
    /// The runs from this one on are readable.
    Readable(usize),
    /// Every replica has every batch, and nothing is left of the loss.
    Whole,
}

/// The number of nodes, the number of drives, and the steps in groups.
#[derive(Clone, Copy, Debug)]
pub struct Script(pub usize, pub usize, pub &'static [&'static [Step]]);

pub const ALL: Nodes = "ABC";

impl Script {
    pub fn play(self, seed: u64) -> Verdict {
        let (Script(nodes, drives, _), steps) = (self, self.2.concat());
        let is_tiered = steps.iter().any(|it| matches!(it, Upload));
        let settings = match steps.iter().any(|it| matches!(it, Spill)) {
            true => "millrace.tail.cache.bytes=1048576\n",
            false => "",
        };
        let layout = Layout { nodes, drives, is_tiered, settings, ..Layout::default() };
        Stage::play(seed, layout, async move |stage| {
            let (runs, small, segment, drive) = Default::default();
            let mut player = Player { stage, runs, small, segment, drive };
            for step in steps {
                stage.cluster.last_missing.replace(format!("{step:?} does not end"));
                player.take(step).await.map_err(|error| format!("{step:?}: {error}"))?;
            }
            stage.check_neighbour().await
        })
    }
}

struct Player<'a> {
    stage: &'a Stage,
    runs: Vec<Sent>,
    small: Vec<Sent>,
    /// The last truncated segment, and its former content.
    segment: (PathBuf, Vec<u8>),
    /// The path of the last unmounted drive.
    drive: PathBuf,
}

impl Player<'_> {
    fn nodes(&self, names: Nodes) -> Vec<usize> {
        let replicas = ALL.chars().zip(self.stage.roles.iter().copied());
        replicas.chain([('S', 0)]).filter(|it| names.contains(it.0)).map(|it| it.1).collect()
    }

    fn each(&self, names: Nodes, act: impl FnMut(usize)) {
        self.nodes(names).into_iter().for_each(act);
    }

    fn on_disks(&self, names: Nodes, act: impl Fn(&mut Disk)) {
        self.each(names, |node| self.stage.cluster.nodes[node].with_disk(&act));
    }

    fn fail(&self, names: Nodes, path: &str, operation: DiskOperation) {
        let (error, times) = (ErrorKind::Other, u32::MAX);
        self.on_disks(names, |it| {
            it.fail(FaultRule { path: path.into(), operation, error, times })
        });
    }

    /// Whether a file of the node that matches `pattern` has the batch.
    fn stores(&self, node: usize, pattern: &str, sent: &Sent, is_durable: bool) -> bool {
        self.stage.cluster.nodes[node].with_disk(|disk| {
            let content = |path| if is_durable { disk.stable(path) } else { disk.read(path) };
            disk.files(pattern)
                .into_iter()
                .filter_map(content)
                .any(|it| sent.position_in(&it).is_some())
        })
    }

    async fn until(&self, what: &str, is_so: impl Fn() -> bool) {
        while !is_so() {
            self.stage.retry(format!("waiting until {what}")).await;
        }
    }

    async fn take(&mut self, step: Step) -> Result<(), String> {
        let (stage, cluster) = (self.stage, &self.stage.cluster);
        match step {
            Write => self.write().await?,
            WriteUncommitted => {
                self.runs.push(stage.next_run());
                stage.isolate(stage.roles[0]);
                let _ =
                    timeout(PAUSE, stage.send_to(stage.roles[0], &stage.lost, &self.runs[0].batch))
                        .await;
                stage.cut_power(&self.nodes("BC")).await;
                cluster.world.heal_all();
            }
            Spill => self.spill().await?,
            CutPower(names) => stage.cut_power(&self.nodes(names)).await,
            Stop(names) => stage.stop(&self.nodes(names)).await,
            Start(names) => stage.start(&self.nodes(names)),
            StartAlone => self.start_alone(),
            Wait => sleep(REBUILD_TIME).await,
            UnmountOther(names) => self.on_disks(names, |disk| {
                let dirs = drives::dirs(&cluster.plan);
                let other = dirs[usize::from(disk.files("/lost-0/")[0].starts_with(dirs[0]))];
                disk.move_dir(other, "/away").expect("it is mounted");
            }),
            Truncate(names) => {
                for node in self.nodes(names) {
                    self.segment = stage.remove_run(node, &self.runs[0].header());
                }
            }
            Corrupt(names, run) => self.each(names, |it| stage.corrupt_run(it, &self.runs[run])),
            Restore(names, epochs) => self.on_disks(names, |disk| self.restore(disk, epochs)),
            Unmount(names) => {
                for node in self.nodes(names) {
                    self.drive = stage.unmount(node);
                }
            }
            Mount(names) => self.each(names, |node| stage.mount(node)),
            Replace(names) => self.on_disks(names, |it| it.make_dir(&self.drive).expect("a path")),
            FailReads(names) => self.fail(names, "*/lost-0/*.log", DiskOperation::Read),
            FailDirectory(names) => {
                for operation in [DiskOperation::Write, DiskOperation::Sync] {
                    self.fail(names, "/lost-0/", operation);
                }
            }
            ClearFaults(names) => self.on_disks(names, Disk::clear_rules),
            Reassign(name) => self.reassign(self.nodes(name)[0]).await,
            Expel(names) => drop(operator::recover(cluster.clone(), self.nodes(names)).await),
            Upload => self.upload().await?,
            Discard => self.discard().await?,
            AwaitStub(micros) => {
                while !cluster.marks.borrow().contains_key(stubs::CREATED) {
                    sleep(Duration::from_micros(200)).await;
                }
                sleep(Duration::from_micros(micros)).await;
            }
            AwaitOffline(name, is_offline) => {
                let node = self.nodes(name)[0];
                let has_changed = || self.has_offline_replica(node) == is_offline;
                self.until("the replica goes offline or online", has_changed).await;
            }
            Reported => self.expect_reported().await?,
            Lost(lost) => self.expect_lost(lost).await?,
            Readable(first) => {
                for sent in &self.runs[first..] {
                    stage.expect_readable(sent).await?;
                }
            }
            Whole => self.expect_whole().await?,
        }
        Ok(())
    }

    fn start_alone(&self) {
        // A recovery breaks Raft's invariants on purpose.
        raft_group::observer::observe(None);
        // The marker is on the first drive that works.
        let mut dirs = drives::dirs(&self.stage.cluster.plan)[..2].to_vec();
        dirs.sort_by_key(|dir| self.drive.starts_with(dir));
        let marker = format!("{}/.millrace/goes-on-alone", dirs[0]);
        self.on_disks("A", |disk| disk.put(&marker, b"").expect("a directory"));
        self.stage.start_with(&self.nodes("A"), &format!("log.dirs={}\n", dirs.join(",")));
    }

    fn has_offline_replica(&self, node: usize) -> bool {
        self.stage.cluster.count(node, |it| it.replicas_offline.get()) > 0
    }

    async fn write(&mut self) -> Result<(), String> {
        let stage = self.stage;
        self.runs.push(stage.write_run().await);
        for value in 0..2 {
            self.runs.push(stage.write_run().await);
            let batch = crate::batches::build(&[value], record::ProducerFields::default(), 1);
            let offset = stage.send_to(stage.roles[0], &stage.lost, &batch).await;
            self.small.push(Sent { batch, offset: offset.map_err(|it| format!("{it:?}"))? });
        }
        sleep(PAUSE).await;
        Ok(())
    }

    async fn spill(&self) -> Result<(), String> {
        let (stage, mut client) = (self.stage, self.stage.client());
        let has_run =
            |is_durable| self.stores(stage.roles[0], "*/spill-*.log", &self.runs[2], is_durable);
        while !has_run(false) {
            single_records::write(&mut client, &stage.neighbour, b"k", Some(&[0; 30_000])).await;
        }
        sleep(PAUSE).await;
        has_run(true).then_some(()).ok_or_else(|| "a flushed run is not durable".to_owned())
    }

    /// As `docs/reference/disk-failures.md` advises.
    fn restore(&self, disk: &mut Disk, epochs: u8) {
        let (path, mut content) = self.segment.clone();
        for sent in &self.runs {
            let at = sent.header().position_in(&content).expect("the segment has every run");
            content[at + record::layout::PARTITION_LEADER_EPOCH + 3] += epochs;
        }
        let stray = path.parent().expect("a directory").with_extension("restored-stray");
        let metadata = disk.read(path.with_file_name("partition.metadata")).expect("a file");
        let _exists = disk.make_dir(&stray);
        disk.put(stray.join(path.file_name().expect("a file")), &content).expect("a directory");
        disk.put(stray.join("partition.metadata"), &metadata).expect("a directory");
    }

    async fn reassign(&self, to: usize) {
        let (Stage { cluster, lost, roles, .. }, mut client) = (self.stage, self.stage.client());
        let replicas = || Some(vec![BrokerId(to as i32 + 1)]);
        while reassign::send_request(&mut client, lost, replicas()).await != Some(ErrorCode::None) {
            self.stage.retry("the reassignment is rejected".to_owned()).await;
        }
        let has_left =
            |it: &usize| *it == to || stored::segments(&cluster.nodes[*it], lost).is_empty();
        self.until("the reassignment ends", || roles.iter().all(has_left)).await;
    }

    async fn upload(&self) -> Result<(), String> {
        let Stage { cluster, lost, roles, .. } = self.stage;
        // A released segment waits for a checkpoint.
        self.stage.stop(roles).await;
        self.stage.start_with(roles, "millrace.checkpoint.interval.ms=1000\n");
        self.stage.check_neighbour().await?;
        let tiering = [("remote.storage.enable", "true"), ("local.retention.ms", "1")];
        let set = configs::set(&mut self.stage.client(), &lost.0, &tiering).await;
        set.map_err(|error| format!("{error:?}"))?;
        let is_cold =
            |node| stored::segment_of(&stored::segments(node, lost), self.runs[2].offset).is_none();
        self.until("the segment is released", || cluster.nodes.iter().all(is_cold)).await;
        Ok(())
    }

    async fn discard(&self) -> Result<(), String> {
        let (stage, node) = (self.stage, self.stage.roles[0]);
        sleep(REBUILD_TIME).await;
        if !self.has_offline_replica(node) {
            return Err("records were given up without consent".to_owned());
        }
        stage.stop(&[node]).await;
        stage.start_with(&[node], "millrace.log.dirs.discard.lost=true\n");
        stage.expect_readable(&stage.write_run().await).await?;
        self.wait_unreported().await;
        match stage.read(&stage.lost, self.runs[2].offset).await {
            Err(ErrorCode::OffsetOutOfRange) => Ok(()),
            other => Err(format!("a discarded offset returns {other:?}")),
        }
    }

    async fn expect_reported(&self) -> Result<(), String> {
        let stage = self.stage;
        stage.check_neighbour().await?;
        stage.problem("lost-records").await;
        let last = &self.runs[2];
        match (stage.read(&stage.lost, last.offset).await, stage.send(last).await) {
            (Err(_), Err(_)) => Ok(()),
            (read, retry) => {
                Err(format!("{:?}, and {retry:?} for a retry", read.map(|it| it.len())))
            }
        }
    }

    async fn expect_lost(&self, lost: &[usize]) -> Result<(), String> {
        for (run, sent) in self.runs.iter().chain(&self.small).enumerate() {
            match lost.contains(&run) {
                true => self.stage.expect_lost(sent).await?,
                false => self.stage.expect_readable(sent).await?,
            }
        }
        Ok(())
    }

    async fn wait_unreported(&self) {
        while self.stage.health().await.iter().any(|it| it["kind"] == "lost-records") {
            self.stage.retry("health still reports lost records".to_owned()).await;
        }
    }

    async fn expect_whole(&self) -> Result<(), String> {
        let stage = self.stage;
        self.expect_lost(&[]).await?;
        for &node in &stage.roles {
            let has_all =
                || self.runs.iter().all(|it| self.stores(node, "*/lost-0/*.log", it, true));
            self.until("every replica has the runs", || {
                has_all() && !self.has_offline_replica(node)
            })
            .await;
            let count = |pattern| stage.cluster.nodes[node].with_disk(|it| it.files(pattern).len());
            self.until("the strays are deleted", || count("-stray/") == count("restored-stray/"))
                .await;
        }
        self.wait_unreported().await;
        self.expect_lost(&[]).await?;
        match stage.send_until_acknowledged(&self.runs[2]).await {
            offset if offset == self.runs[2].offset => Ok(()),
            offset => Err(format!("a retry is appended again at {offset}")),
        }
    }
}
