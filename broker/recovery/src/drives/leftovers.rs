//! Deletes the directories that replicas have left on other drives than their own: after a move, a
//! crash during one, or a refill while the old drive was away. Only the source of a move that has
//! just ended is deleted here. Any other becomes a stray, which is usually unconfirmed.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use context::drives::Drive;
use context::{Images, Router, ShardContext, Sharded};
use futures_util::future::LocalBoxFuture;
use local_store::log::{FUTURE_DIR_SUFFIX, LogError, LogStore, Proof, RenameReason, rename_dirs};
use metadata::PartitionId;
use replica::{Checkpointer, Maintenance, Membership, Partition, Partitions, ReplicaShard};
use runtime::fs::{self, File, OpenOptions};
use runtime::task::yield_if_slice_used;
use upkeep::partition_of;

use crate::offline::UnusedSpills;

const BATCH_HEADER_BYTES: usize = 61;

/// The source of an unfinished relocation is online, or has other replicas.
struct UnfinishedCopy;

impl Proof for UnfinishedCopy {}

/// The replica is online on another drive, to which every byte of its old directory was copied.
struct Duplicate;

impl Proof for Duplicate {}

/// The committed metadata has taken a replica off this node since its directory was noted.
struct Orphan;

impl Proof for Orphan {}

/// A replica that may have a directory on another drive than its own.
struct Noted {
    id: PartitionId,
    drive: Arc<Drive>,
    origin: Origin,
}

/// What is known about a directory that a replica has left.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Unknown,
    /// The replica's files are a new copy of it, so any hole of theirs is in both.
    Copied,
    /// That copy has zeros for blocks that could not be read.
    CopiedInPart,
}

/// Deletes what replicas have left behind on drives.
pub struct Leftovers {
    noted: RefCell<Vec<Noted>>,
    unused_spills: Rc<UnusedSpills>,
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    membership: Membership,
    log_store: Rc<LogStore>,
    maintenance: Maintenance,
    checkpointer: Rc<Checkpointer>,
}

impl Sharded for Leftovers {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl Leftovers {
    pub(crate) fn new(replicas: &ReplicaShard, unused_spills: &Rc<UnusedSpills>) -> Rc<Leftovers> {
        replicas.shard.router.register(Leftovers {
            noted: RefCell::default(),
            unused_spills: unused_spills.clone(),
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            membership: replicas.membership.clone(),
            log_store: replicas.log_store.clone(),
            maintenance: replicas.maintenance.clone(),
            checkpointer: replicas.checkpointer.clone(),
        })
    }

    /// Notes that a replica has left its directory on `drive`.
    pub(super) fn note(&self, id: PartitionId, drive: Arc<Drive>) {
        self.note_from(id, drive, Origin::Unknown);
    }

    /// Like [`Leftovers::note`], for a directory that a relocation has just read.
    pub(super) fn note_from(&self, id: PartitionId, drive: Arc<Drive>, origin: Origin) {
        self.noted.borrow_mut().push(Noted { id, drive, origin });
    }

    /// The replica may lose records meanwhile, so its copy proves nothing any more.
    fn postpone(&self, noted: Noted) {
        let origin = match noted.origin {
            Origin::Copied | Origin::Unknown => Origin::Unknown,
            Origin::CopiedInPart => Origin::CopiedInPart,
        };
        self.note_from(noted.id, noted.drive, origin);
    }

    /// Whether a directory of the replica awaits deletion on a drive that `is_drive` accepts.
    pub(super) fn has(&self, id: PartitionId, is_drive: impl Fn(&Drive) -> bool) -> bool {
        self.noted.borrow().iter().any(|it| it.id == id && is_drive(&it.drive))
    }

    /// Finishes the deletions that a previous run began; once per node, before startup has settled.
    pub fn resume_deletions(self: &Rc<Self>) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            for drive in self.shard.node.drives.online() {
                self.remove_future_dirs(&drive.path).await;
            }
        })
    }

    /// Removes the unfinished relocations and unused spill logs of a drive that was away; on shard
    /// 0, before the drive is online again.
    pub async fn clean_returned_drive(self: &Rc<Self>, drive: &Path) {
        self.remove_future_dirs(drive).await;
        self.unused_spills.clean_up(drive);
    }

    /// Removes the unfinished copies on a drive that no shard uses yet.
    async fn remove_future_dirs(self: &Rc<Self>, drive: &Path) {
        let listed = fs::read_dir(drive).await.unwrap_or_default().into_iter();
        let futures =
            listed.filter(|entry| entry.is_dir && entry.name.ends_with(FUTURE_DIR_SUFFIX));
        let removed = async {
            for future in futures {
                let dir = [drive.join(&future.name)];
                match self.is_source_lost(&future.name).await {
                    true => self.log_store.dispose_of(&dir, RenameReason::Stray).await?,
                    false => drop(rename_dirs(&dir, RenameReason::deletion(UnfinishedCopy)).await?),
                }
            }
            self.log_store.resume_deletions(drive).await
        };
        if let Err(error) = removed.await {
            tracing::warn!(%error, "failed to remove directories of deleted topics or unfinished moves");
        }
    }

    /// Whether the replica that was being copied to the directory with this name may be lost.
    async fn is_source_lost(self: &Rc<Self>, name: &str) -> bool {
        let source = name.rsplit_once('.').and_then(|(source, _)| self.partition_named(source));
        let Some(id) = source else { return false };
        !self.all_shards(move |there: Rc<Self>| async move { !there.may_be_lost(id) }).await
    }

    /// Whether this shard has the only replica of the partition, and its files have failed.
    pub(crate) fn may_be_lost(&self, id: PartitionId) -> bool {
        let has_failed = |it: Rc<Partition>| it.is_offline() || !it.drive().is_online();
        self.partitions.get(id).is_some_and(has_failed) && !self.membership.has_other_replicas(id)
    }

    fn partition_named(&self, name: &str) -> Option<PartitionId> {
        let (topic, index) = partition_of(name)?;
        Some(PartitionId { topic: self.images.current().topic(topic)?.id, index })
    }

    /// Notes the directories on `drive` that are named like a replica of this shard on another
    /// drive.
    pub(crate) async fn find_on(&self, drive: &Arc<Drive>) {
        let listed = fs::read_dir(&drive.path).await.unwrap_or_default();
        for entry in listed.iter().filter(|entry| entry.is_dir) {
            let partition =
                self.partition_named(&entry.name).and_then(|id| self.partitions.get(id));
            if let Some(partition) = partition.filter(|it| it.drive().id != drive.id) {
                self.note(partition.id, drive.clone());
            }
            yield_if_slice_used().await;
        }
    }

    /// Deletes the noted directories whose replica is online elsewhere, or whose topic is gone.
    pub(crate) async fn delete_due(self: &Rc<Self>) {
        let mut noted = self.noted.take();
        noted.retain(|it| it.drive.is_online());
        // A replica that is being added again may use the directory, unless that is cancelled.
        let must_wait = |id: PartitionId| match self.partitions.get(id) {
            Some(partition) => partition.is_offline(),
            None => self.is_being_added(id),
        };
        let (waiting, due): (Vec<_>, Vec<_>) = noted.into_iter().partition(|it| must_wait(it.id));
        let postpone = |noted: Vec<Noted>| noted.into_iter().for_each(|it| self.postpone(it));
        postpone(waiting);
        if due.is_empty() {
            return;
        }
        let drive_of =
            |id: PartitionId| self.partitions.get(id).map(|partition| partition.drive().id);
        let checkpointed: Vec<_> = due.iter().map(|it| drive_of(it.id)).collect();
        if self.checkpointer.checkpoint_now().await.is_err() {
            return postpone(due);
        }
        for (Noted { id, drive, origin }, checkpointed) in due.into_iter().zip(checkpointed) {
            // A replica changes its drive only under this lock, or while it is offline.
            let _lock = self.maintenance.lock().await;
            let deleted = match self.partitions.get(id) {
                Some(it) if it.is_offline() || Some(it.drive().id) != checkpointed => {
                    self.postpone(Noted { id, drive, origin });
                    continue;
                }
                Some(partition) => self.delete_duplicate(&partition, &drive, origin).await,
                None => self.delete_orphan(id, &drive).await,
            };
            if let Err(error) = deleted {
                tracing::warn!(%error, "failed to remove a moved replica; will retry at the next start");
            }
        }
    }

    async fn delete_duplicate(
        &self,
        partition: &Partition,
        drive: &Drive,
        origin: Origin,
    ) -> Result<(), LogError> {
        let (own, dir) = (partition.dir(), drive.path.join(partition.name()));
        if *own == dir {
            return Ok(());
        }
        if partition.log_summary().bytes > 0 && !fs::exists(&**own).await.unwrap_or(false) {
            tracing::error!(
                dir = %dir.display(), expected = %own.display(),
                "a partition directory is on the wrong drive; stop the node and move it back"
            );
            return Ok(());
        }

        let reason = match origin {
            Origin::Copied if partition.state().lost_ranges().is_empty() => {
                RenameReason::deletion(Duplicate)
            }
            Origin::CopiedInPart => RenameReason::Stray,
            _ if self.may_hold_discarded_records(partition, drive, &dir).await => {
                RenameReason::Stray
            }
            Origin::Copied | Origin::Unknown => RenameReason::UnconfirmedStray,
        };
        self.log_store.rename_topic_dirs(&[(dir, partition.id.topic.0)], reason).await.map(drop)
    }

    /// Whether the replica's log start offset may have passed the records in `old` only because their
    /// drive was lost. A comparison would take them for released.
    async fn may_hold_discarded_records(&self, own: &Partition, drive: &Drive, old: &Path) -> bool {
        if own.state().log_start_offset() == 0 {
            return false;
        }
        match self.membership.has_other_replicas(own.id) {
            true => drive.was_retired,
            false => !continues(&own.dir(), old).await,
        }
    }

    /// The replica has left this shard since its directory was noted.
    async fn delete_orphan(
        self: &Rc<Self>,
        id: PartitionId,
        drive: &Arc<Drive>,
    ) -> Result<(), LogError> {
        let image = self.images.current();
        let placement = image.placement_by_id(id);
        if let Some(placement) = placement.filter(|it| it.replicas.contains(&image.node)) {
            let drive = drive.clone();
            self.send_to(placement.shard, move |there| there.note(id, drive));
            return Ok(());
        }
        // The name of a deleted topic is unknown, so its directory is found by its owner.
        let listed = fs::read_dir(&drive.path).await.unwrap_or_default().into_iter();
        let named =
            listed.filter(|it| partition_of(&it.name).is_some_and(|(_, index)| index == id.index));
        let dirs: Vec<_> = named.map(|entry| (drive.path.join(entry.name), id.topic.0)).collect();
        if image.is_adding_replica(id, image.node) || self.is_being_added(id) {
            self.note(id, drive.clone());
            return Ok(());
        }
        self.log_store.rename_topic_dirs(&dirs, RenameReason::deletion(Orphan)).await.map(drop)
    }

    fn is_being_added(&self, id: PartitionId) -> bool {
        let image = self.images.current();
        image.is_adding_replica(id, image.node)
    }
}

/// Whether the log in `own` has the last segment of the one in `old`, based on its first batch.
async fn continues(own: &Path, old: &Path) -> bool {
    let first_header = async |path: std::path::PathBuf| {
        let file = File::open(path, &OpenOptions::READ).await.ok()?;
        file.read_at(0, BATCH_HEADER_BYTES).await.ok()
    };
    let Ok(files) = fs::read_dir(old).await else { return false };
    let Some(last) = files.iter().rfind(|file| file.name.ends_with(".log") && file.len > 0) else {
        return true;
    };
    let header = first_header(old.join(&last.name)).await;
    header.is_some() && header == first_header(own.join(&last.name)).await
}
