//! What the node needs on a drive besides the replicas that it lists there. A drive may be removed
//! once it has none of either, and no strays.
//!
//! Runs on any shard, on request. The shards are asked first and the drive is listed afterwards, so
//! a directory that a shard has just given up counts until it is gone.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use context::drives::Drive;
use context::{Router, ShardContext, Sharded, private_dir, stream_dir};
use futures_util::future::{LocalBoxFuture, join_all};
use local_store::log::{DirOwner, has_batches_in, owner_of_dir};
use replica::{Partitions, ReplicaShard, partition_of_spill};
use runtime::fs;
use upkeep::partition_of;

/// Why a directory is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// It is the spill log of an offline replica.
    SpillLog,
    /// It is a copy of a WAL, and the other drives do not have all the copies that they can hold.
    WalCopy,
    /// A replica has left it, and the node has yet to find it obsolete.
    Unreleased,
}

/// Lists what the node needs on a drive.
pub struct DriveContents {
    shard: ShardContext,
    partitions: Partitions,
}

impl Sharded for DriveContents {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl DriveContents {
    pub(crate) fn new(replicas: &ReplicaShard) -> Rc<DriveContents> {
        replicas.shard.router.register(DriveContents {
            shard: replicas.shard.clone(),
            partitions: replicas.partitions.clone(),
        })
    }

    /// The directories on `drive` that the node needs, except those of the replicas on it.
    ///
    /// # Errors
    /// If the drive cannot be listed.
    pub fn needed_files<'a>(
        self: &'a Rc<Self>,
        drive: &'a Arc<Drive>,
    ) -> LocalBoxFuture<'a, std::io::Result<BTreeMap<PathBuf, Need>>> {
        Box::pin(async move {
            let ask =
                |drive: Arc<Drive>| move |there: Rc<Self>| async move { there.in_use(&drive) };
            let answers = join_all(self.shards().map(|to| self.on(to, ask(drive.clone())))).await;
            // `None` stands for a replica.
            let mut found: BTreeMap<PathBuf, Option<Need>> =
                answers.into_iter().flatten().collect();
            for entry in fs::read_dir(&drive.path).await? {
                let dir = drive.path.join(&entry.name);
                if entry.is_dir
                    && partition_of(&entry.name).is_some()
                    && !found.contains_key(&dir)
                    && may_hold_records(&dir).await
                {
                    found.insert(dir, Some(Need::Unreleased));
                }
                runtime::task::yield_if_slice_used().await;
            }
            let private = private_dir(&drive.path);
            for entry in fs::read_dir(&private).await? {
                if partition_of_spill(&entry.name).is_some() {
                    found.entry(private.join(entry.name)).or_insert(Some(Need::Unreleased));
                }
            }
            Ok(found.into_iter().filter_map(|(dir, need)| Some((dir, need?))).collect())
        })
    }

    /// The directories on `drive` that this shard uses, whether or not they exist yet.
    fn in_use(&self, drive: &Drive) -> Vec<(PathBuf, Option<Need>)> {
        let mut used = Vec::new();
        for partition in self.partitions.owned() {
            if partition.drive().id == drive.id {
                used.push((partition.dir().to_path_buf(), None));
            }
            if let Some(spill) = partition.spill().filter(|it| it.drive.id == drive.id) {
                used.push((spill.dir().to_path_buf(), Some(Need::SpillLog)));
            }
        }
        let (node, stream) = (&self.shard.node, self.shard.id.0);
        let own = stream_dir(&drive.path, stream);
        let copies = match fs::mirror_at(&stream_dir(&node.config.data_dir, stream)) {
            Some(mirror) => mirror.copies(),
            None => vec![stream_dir(&node.config.data_dir, stream)],
        };
        let mut others = node.drives.online();
        others.retain(|other| other.id != drive.id && !other.is_cordoned());
        let elsewhere = others.iter().filter(|it| copies.contains(&stream_dir(&it.path, stream)));
        let wanted = node.config.drives.wal_copies.min(others.len()).max(1);
        if copies.contains(&own) && elsewhere.count() < wanted {
            used.push((own, Some(Need::WalCopy)));
        }
        used
    }
}

/// Whether a directory with a partition's name belongs to a topic, or has batches without naming
/// one.
async fn may_hold_records(dir: &Path) -> bool {
    match owner_of_dir(dir).await {
        Ok(DirOwner::Unfinished(_)) => false,
        Ok(DirOwner::Unknown) => has_batches_in(dir).await.unwrap_or(true),
        Ok(DirOwner::Topic(_)) | Err(_) => true,
    }
}
