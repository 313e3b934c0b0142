//! Finds drives that have failed, have come back or were replaced; one task on shard 0.
//!
//! Writes to open files still succeed after their directory was removed or unmounted, so a drive is
//! checked by name: its `meta.properties` must have its id, and a probe file must accept a synced
//! write.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::drives::{Drive, DriveState};
use context::{DataDirError, Formation, Sharded, data_dir};
use futures_util::future::join_all;
use metadata::TopicId;
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep};

use super::copy_choice::Superseded;
use super::drive_set::{DriveSet, log_failure};
use super::history::FailureReporter;
use super::inspection::{Candidate, Content, inspect, is_shortage, probe_write};
use super::streams::WalCopies;
use crate::node::shard::Shard;

pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Every so many checks include a synced write.
const CHECKS_PER_WRITE: u64 = 8;
/// A directory is used once so many checks in a row find it unchanged: it may be half removed, or
/// half restored.
const STABLE_CHECKS: u32 = 8;
/// A drive with writes that the node lacks is compared again after this time.
const COMPARE_AGAIN_AFTER: Duration = Duration::from_secs(30);

struct Monitor {
    shard: Rc<Shard>,
    set: DriveSet,
    /// For each entry of `log.dirs` that has failed: what was found there, and how often in a row.
    found: Vec<(Candidate, u32)>,
    /// When each drive was last found to have writes that the node lacks.
    forked_at: BTreeMap<TopicId, Instant>,
    /// The manifest has changes that no drive has taken.
    is_unsaved: bool,
    reporter: FailureReporter,
}

/// Starts the monitor, once the shards have opened their partitions.
pub(in crate::node) fn start_monitor(shard: &Rc<Shard>, set: DriveSet) {
    let found = vec![(Candidate::Blank, 0); shard.node.drives.listed().len()];
    let reporter = FailureReporter::start(shard);
    reporter.report(&set.manifest);
    let (shard, forked_at) = (shard.clone(), BTreeMap::new());
    let monitor = Monitor { shard, set, found, forked_at, is_unsaved: false, reporter };
    task::spawn(Class::Latency, monitor.run_loop()).detach();
}

impl Monitor {
    async fn run_loop(mut self) {
        for round in 1.. {
            let listed = self.shard.node.drives.listed();
            for (position, drive) in listed.iter().enumerate() {
                if !drive.is_online() {
                    self.look_for_return(position, drive).await;
                } else if let Err(cause) = self.check(drive, round % CHECKS_PER_WRITE == 0).await {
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
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn check(&self, drive: &Drive, writes: bool) -> Result<(), String> {
        let node_id = self.shard.node.config.node_id;
        match data_dir::read_identity(&drive.path, node_id, Formation::Agreed).await {
            Ok(Some((identity, _))) if identity.directory == drive.id => {}
            Ok(Some(_)) => return Err("another drive is in its place".to_owned()),
            Ok(None) => return Err("it was removed or unmounted".to_owned()),
            Err(DataDirError::Io { source, .. }) if is_shortage(&source) => {}
            Err(error) => return Err(error.to_string()),
        }
        if drive.is_suspected() {
            return Err("a write or a sync has failed".to_owned());
        }
        match writes {
            true => {
                probe_write(&drive.path).await.map_err(|error| format!("cannot write: {error}"))
            }
            false => Ok(()),
        }
    }

    async fn fail(&mut self, drive: &Drive, cause: &str) {
        log_failure(&drive.path, cause);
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
