//! Takes a drive offline when its probe finds a fault, and admits drives that have come back or were
//! replaced; one task on shard 0. Each online drive has a probe.
//!
//! A drive that hangs goes offline too, unless it has a copy of a WAL, whose writes cannot be
//! abandoned. A flush may be stuck on it as well, so its probe goes on counting against the node
//! (`broker/cluster/src/watchdog.rs`) until every shard has written a checkpoint without it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::drives::{Drive, DriveState, ProbeFault};
use context::{DataDirError, Sharded};
use futures_util::future::join_all;
use metadata::TopicId;
use replica::Partition;
use runtime::task::{self, Class, Task};
use runtime::time::{Instant, next_round};

use super::copy_choice::Superseded;
use super::drive_set::{DriveSet, log_failure};
use super::history::FailureReporter;
use super::inspection::{Candidate, Content, inspect};
use super::probe::{CHECK_INTERVAL, DriveProbe};
use super::streams::WalCopies;
use crate::node::shard::Shard;

/// A directory is used once so many checks in a row find it unchanged: it may be half removed, or
/// half restored.
const STABLE_CHECKS: u32 = 8;
/// A drive with writes that the node lacks is compared again after this time.
const COMPARE_AGAIN_AFTER: Duration = Duration::from_secs(30);

/// A drive that went offline because it hangs.
struct HungDrive {
    probe: DriveProbe,
    /// Takes the probe off the drive once the shards have shown that they can go on.
    _release: Task<()>,
}

struct Monitor {
    shard: Rc<Shard>,
    set: DriveSet,
    probes: BTreeMap<TopicId, DriveProbe>,
    /// The offline drives whose probe still hangs. Nothing here touches them.
    hung: BTreeMap<TopicId, HungDrive>,
    /// For each entry of `log.dirs` that has failed: what was found there, and how often in a row.
    found: Vec<(Candidate, u32)>,
    /// When each drive was last found to have writes that the node lacks.
    forked_at: BTreeMap<TopicId, Instant>,
    /// The manifest has changes that no drive has taken.
    is_unsaved: bool,
    reporter: FailureReporter,
}

/// Starts the monitor, once the shards have opened their partitions.
pub(in crate::node) async fn start_monitor(shard: &Rc<Shard>, set: DriveSet) -> io::Result<()> {
    let mut probes = BTreeMap::new();
    for drive in shard.node.drives.online() {
        probes.insert(drive.id, DriveProbe::start(&shard.node, &drive).await?);
    }
    let found = vec![(Candidate::Blank, 0); shard.node.drives.listed().len()];
    let reporter = FailureReporter::start(shard);
    reporter.report(&set.manifest);
    let monitor = Monitor {
        shard: shard.clone(),
        set,
        probes,
        hung: BTreeMap::new(),
        found,
        forked_at: BTreeMap::new(),
        is_unsaved: false,
        reporter,
    };
    task::spawn(Class::Latency, monitor.run_loop()).detach();
    Ok(())
}

impl Monitor {
    async fn run_loop(mut self) {
        loop {
            let listed = self.shard.node.drives.listed();
            self.hung.retain(|_, drive| drive.probe.is_hung());
            for (position, drive) in listed.iter().enumerate() {
                if self.hung.contains_key(&drive.id) {
                    continue;
                }

                drive.set_unused(drive.is_emptied() && self.has_no_wal(drive).await);
                if !drive.is_online() {
                    self.look_for_return(position, drive).await;
                } else if let Some(cause) = self.fault_of(drive).await {
                    self.found[position].1 = 0;
                    self.fail(drive, &cause).await;
                }
            }
            self.follow_relocations();
            if self.is_unsaved && self.set.store(None).await.is_ok() {
                self.is_unsaved = false;
                self.reporter.report(&self.set.manifest);
            }
            let online = self.shard.node.drives.online().len();
            self.shard.metrics.log_dirs_offline.set((listed.len() - online) as u64);
            next_round(CHECK_INTERVAL).await;
        }
    }

    /// Why an online drive must go offline. Starts the probe of a drive that has none.
    async fn fault_of(&mut self, drive: &Arc<Drive>) -> Option<String> {
        if let Entry::Vacant(entry) = self.probes.entry(drive.id) {
            match DriveProbe::start(&self.shard.node, drive).await {
                Ok(probe) => entry.insert(probe),
                Err(error) => return Some(format!("cannot start its probe's thread: {error}")),
            };
        }

        let probe = &self.probes[&drive.id];
        match probe.fault() {
            None if probe.is_hung() && self.can_do_without(drive).await => {
                Some("it completes no writes".to_owned())
            }
            Some(ProbeFault::Gone(_)) => Some("it was removed, unmounted or replaced".to_owned()),
            Some(ProbeFault::Error(cause)) => Some(cause),
            None => drive.is_suspected().then(|| "a write or a sync has failed".to_owned()),
        }
    }

    async fn has_no_wal(&self, drive: &Drive) -> bool {
        let id = drive.id;
        self.all_wal_drives(move |it| it.id != id).await
    }

    /// Whether no WAL has a copy on `drive`, and the drives that have one work.
    async fn can_do_without(&self, drive: &Drive) -> bool {
        let is_prompt = |it: &Drive| it.probe().is_some_and(|probe| probe.is_prompt());
        self.has_no_wal(drive).await && self.all_wal_drives(is_prompt).await
    }

    async fn all_wal_drives(&self, holds: impl Fn(&Drive) -> bool + Copy + Send + 'static) -> bool {
        let check = move |there: Rc<Shard>| async move {
            there.replicas.disk.wal_drives().iter().all(|drive| holds(drive))
        };
        self.shard.all_shards(check).await
    }

    async fn fail(&mut self, drive: &Arc<Drive>, cause: &str) {
        log_failure(&drive.path, cause);
        if let Some(probe) = self.probes.remove(&drive.id).filter(DriveProbe::is_hung) {
            let release = release_after_checkpoints(self.shard.clone(), drive.clone());
            let _release = task::spawn(Class::Latency, release);
            self.hung.insert(drive.id, HungDrive { probe, _release });
        }
        self.shard.node.drives.set_state(drive, DriveState::Failed);
        self.detach_wals(drive).await;
        self.set.manifest.update(drive.id, |entry| entry.failures += 1);
        self.is_unsaved = true;
    }

    async fn detach_wals(&self, drive: &Drive) {
        let detach = |dir: PathBuf| {
            move |there: Rc<Shard>| async move { WalCopies::detach(&there.node, there.id.0, &dir).await }
        };
        join_all(self.shard.shards().map(|to| self.shard.on(to, detach(drive.path.clone())))).await;
    }

    async fn look_for_return(&mut self, position: usize, failed: &Arc<Drive>) {
        let node = self.shard.node.clone();
        let candidate = match inspect(&failed.path, node.config.node_id).await {
            // Only a start creates a directory.
            Content::Missing => Candidate::Unusable(String::new()),
            content => content.classify(&failed.path, &self.set.manifest).await,
        };
        let (last, count) = &mut self.found[position];
        *count = if *last == candidate { count.saturating_add(1) } else { 1 };
        *last = candidate.clone();
        let known = match candidate {
            _ if *count < STABLE_CHECKS => return,
            Candidate::Known(id) if !node.drives.find(Some(id)).is_online() => Some(id),
            Candidate::Blank => None,
            Candidate::Known(_) | Candidate::Unusable(_) => return,
        };
        *count = 0;
        self.detach_wals(failed).await;
        if let Some(id) = known
            && !self.has_only_obsolete_wals(id, &failed.path).await
        {
            return;
        }
        let before = self.set.manifest.clone();
        match self.admit(failed, known).await {
            Ok(drive) if drive.id == failed.id => node.drives.set_state(failed, DriveState::Online),
            Ok(drive) => node.drives.replace(position, drive),
            Err(cause) => {
                node.drives.unlock(&failed.path);
                // The entry of a new drive stays, because other drives may have stored it.
                let added = self.set.manifest.drives.split_off(before.drives.len());
                self.set.manifest.drives = before.drives;
                self.set.manifest.drives.extend(added.into_iter().map(|mut entry| {
                    entry.is_retired = true;
                    entry
                }));
                return tracing::debug!(dir = %failed.path.display(), cause, "drive is still offline");
            }
        }
        let is_replacement = known != Some(failed.id);
        tracing::warn!(dir = %failed.path.display(), is_replacement, "log directory is online again");
    }

    /// Whether the WAL copies on a drive that has come back may be deleted.
    async fn has_only_obsolete_wals(&mut self, id: TopicId, dir: &Path) -> bool {
        if self.forked_at.get(&id).is_some_and(|at| at.elapsed() < COMPARE_AGAIN_AFTER) {
            return false;
        }
        let check = |dir: PathBuf| {
            move |there: Rc<Shard>| async move {
                WalCopies::check_returned(&there.node, there.id.0, &dir).await
            }
        };
        let checks = self.shard.shards().map(|to| self.shard.on(to, check(dir.to_owned())));
        for checked in join_all(checks).await {
            match checked {
                Ok(Superseded::Obsolete) => continue,
                // A file of the running WAL may have been recycled meanwhile.
                Ok(Superseded::Unreadable(error)) | Err(DataDirError::Io { source: error, .. }) => {
                    tracing::warn!(dir = %dir.display(), %error, "failed to compare WALs; will retry");
                }
                Err(error) => {
                    tracing::error!(dir = %dir.display(), %error, "log directory stays offline");
                    self.forked_at.insert(id, Instant::now());
                }
            }
            return false;
        }
        true
    }

    async fn admit(
        &mut self,
        failed: &Drive,
        known: Option<TopicId>,
    ) -> Result<Arc<Drive>, String> {
        let drive = self.set.admit(&failed.path, known, |_| false).await?;
        if drive.id != failed.id {
            self.set.manifest.update(failed.id, |entry| entry.is_retired = true);
        }
        self.set.store(Some(&drive)).await.map_err(|error| error.to_string())?;
        DriveSet::bar_earlier_releases(&drive.path).await;
        // What was deleted or reassigned while the drive was away.
        let strays = &self.shard.upkeep.strays;
        let reassigned = strays.rename_strays_in(&self.shard.image(), &drive.path).await;
        strays.delete_reassigned_dirs(reassigned);
        self.shard.recovery.leftovers.clean_returned_drive(&drive.path).await;
        Ok(drive)
    }

    /// Copies the requested relocations into the manifest, so that they survive a restart.
    fn follow_relocations(&mut self) {
        let (drives, image) = (&self.shard.node.drives, self.shard.image());
        let (mut relocations, mut of_replicas) = (Vec::new(), 0);
        for (id, requested) in drives.relocations() {
            match image.group_of(id) {
                Some(group) => {
                    of_replicas += u64::from(image.voters(group).contains(&image.node));
                    relocations.push((id, requested.to));
                }
                None => drives.end_relocation(id, requested.to),
            }
        }
        self.shard.metrics.log_dir_moves.set(of_replicas);
        self.is_unsaved |= relocations != self.set.manifest.relocations;
        self.set.manifest.relocations = relocations;
    }
}

async fn release_after_checkpoints(shard: Rc<Shard>, drive: Arc<Drive>) {
    let checkpoint = |drive: Arc<Drive>| {
        move |there: Rc<Shard>| async move {
            // A checkpoint would sync the replicas that are not offline yet.
            let replicas = &there.replicas;
            let is_on_drive = |it: &Rc<Partition>| it.flush_drive().id == drive.id;
            while !drive.is_online()
                && (replicas.partitions.owned().iter().any(is_on_drive)
                    || replicas.checkpointer.checkpoint_now().await.is_err())
            {
                next_round(CHECK_INTERVAL).await;
            }
        }
    };
    join_all(shard.shards().map(|to| shard.on(to, checkpoint(drive.clone())))).await;
    drive.set_probe(None);
}
