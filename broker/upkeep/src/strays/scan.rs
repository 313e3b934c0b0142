//! Stray directories: partition directories that belong to no partition of this node any more.
//!
//! - Deleted topics: a crash between the commit of a deletion and the renaming of the directories
//!   leaves them, and later starts would keep them forever. Kafka calls them stray partitions.
//! - Partitions that were reassigned to other nodes while this node was down, even if they are
//!   being reassigned back.
//!
//! Lives on: the metadata shard, once per start, with the image in which this node is registered,
//! which contains everything committed earlier. A cluster node has opened no partition by then, and
//! opens exactly those of that image (`ImageInstaller::start_hosting`), so no directory checked here is in
//! use.
//!
//! A directory is removed only if the image proves it obsolete: its topic was deleted, or its
//! partition is placed elsewhere. Without `partition.metadata` it is removed only if it holds no data.
//! One that has the name of a partition of this node
//! is left to that partition (`Log::prepare`) if a checkpoint lists it. A reassigned
//! partition may return, and no checkpoint may then refer to deleted files. So its directory is
//! removed only after checkpoints that omit it, and until then the partition is not opened here. The
//! placement may also be older than the directory, so it goes by way of `unconfirmed.rs`.
//!
//! The directory of a replica that was being added when the node stopped is kept, and removed if
//! the replica is no longer being added: its topic may be deleted before this start opens it
//! (`StrayDirs::collect_abandoned_replicas`).
//!
//! That the image lacks a partition proves nothing: the WAL may have been put back to a backup, or
//! the cluster recovered from a lost majority. After the latter a reassignment may be missing too.
//! Such directories are kept under another name, for an operator (`list.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::Ordering;

use context::{Images, Router, ShardContext, Sharded};
use local_store::log::{DirOwner, LogError, LogStore, RenameReason, owner_of_dir, rename_dirs};
use metadata::{Image, PartitionId, Topic, TopicId};
use replica::{Checkpointer, DeletedTopic, LogOpener, Membership, Partitions, ReassignedReplicas};
use runtime::fs;
use runtime::task::Class;

/// Directories of partitions that were reassigned to other nodes.
#[derive(Default)]
pub struct ReassignedDirs {
    /// A partition may have one on each drive.
    dirs: BTreeSet<(PartitionId, PathBuf)>,
    /// Directories of replicas that were being added when the node stopped.
    adding: BTreeSet<(PartitionId, PathBuf)>,
    doomed: bool,
}

/// Removes directories that belong to no partition.
pub struct StrayDirs {
    pub(crate) shard: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) membership: Membership,
    pub(crate) log_store: Rc<LogStore>,
    pub(crate) checkpointer: Rc<Checkpointer>,
    pub(crate) logs: Rc<LogOpener>,
    pub(crate) reassigned: Rc<ReassignedReplicas>,
}

impl Sharded for StrayDirs {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl StrayDirs {
    /// Renames the directories of deleted and of unknown topics, to be removed and to be kept.
    /// Partitions that were reassigned away are blocked from opening and returned for
    /// `StrayDirs::delete_reassigned_dirs`.
    pub async fn rename_strays(&self, image: &Image) -> ReassignedDirs {
        let mut all = ReassignedDirs::default();
        for drive in self.shard.node.drives.online() {
            let found = self.rename_strays_in(image, &drive.path).await;
            all.dirs.extend(found.dirs);
            all.adding.extend(found.adding);
            all.doomed |= found.doomed;
        }
        all
    }

    /// As [`StrayDirs::rename_strays`], for one drive on which no directory is being created.
    pub async fn rename_strays_in(&self, image: &Image, dir: &Path) -> ReassignedDirs {
        let looked = self.scan_for_strays(image, dir).await;
        looked.unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to clean up stray partition directories");
            ReassignedDirs::default()
        })
    }

    async fn scan_for_strays(&self, image: &Image, dir: &Path) -> Result<ReassignedDirs, LogError> {
        let listed = fs::read_dir(dir).await.map_err(|error| unreadable(dir, &error))?;
        // The records of a recovery in progress are not in the image yet.
        let recovers = self.shard.node.is_recovering_alone.load(Ordering::Relaxed);
        let doomed = !recovers && !image.may_have_lost_topics();
        let mut obsolete: BTreeMap<RenameReason, Vec<PathBuf>> = BTreeMap::new();
        let mut unknown = Vec::new();
        let (mut dirs, mut adding) = (BTreeSet::new(), BTreeSet::new());
        for entry in listed.into_iter().filter(|entry| entry.is_dir) {
            let Some((topic, index)) = partition_of(&entry.name) else { continue };
            let path = dir.join(&entry.name);
            if let Some(id) = self.expected(image, topic, index)
                && !self.is_left_over(id, &path).await
            {
                if image.is_adding_replica(id, image.node) {
                    adding.insert((id, path));
                }
                continue;
            }
            match owner_of_dir(&path).await? {
                DirOwner::Unfinished(proof) => {
                    obsolete.entry(RenameReason::deletion(proof)).or_default().push(path)
                }
                DirOwner::Unknown => {}
                DirOwner::Topic(id) => {
                    let id = PartitionId { topic: TopicId(id), index };
                    match image.placement_by_id(id) {
                        None => match DeletedTopic::of(image, id.topic).map(RenameReason::deletion)
                        {
                            Some(deletion) => obsolete.entry(deletion).or_default().push(path),
                            None => unknown.push(path),
                        },
                        Some(_) if self.reassigned_away(image, id) => drop(dirs.insert((id, path))),
                        Some(_) => {}
                    }
                }
            }
        }
        if self.membership.is_member() {
            dirs.iter().for_each(|(id, _)| self.partitions.begin_removal(*id));
        }
        // `LogStore::resume_deletions` removes them.
        for (deletion, dirs) in obsolete {
            for dir in rename_dirs(&dirs, deletion).await?.into_iter().flatten() {
                tracing::info!(dir = %dir.display(), "removing the directory of a deleted topic");
            }
        }
        self.log_store.dispose_of(&unknown, RenameReason::Stray).await?;
        Ok(ReassignedDirs { dirs, adding, doomed })
    }

    /// The partition of this node that has that name.
    fn expected(&self, image: &Image, topic: &str, index: i32) -> Option<PartitionId> {
        let topic = image.topic(topic)?;
        let id = PartitionId { topic: topic.id, index };
        let is_mine = match self.membership.is_member() {
            true => self.keeps_files(image, topic, id),
            false => self.logs.was_checkpointed(id),
        };
        is_mine.then_some(id)
    }

    /// Whether the directory with a partition's name is incomplete or belongs to an earlier topic.
    /// The partition would replace it on its first write, but may be deleted before that.
    /// Directories that a checkpoint lists on this drive are not checked.
    async fn is_left_over(&self, id: PartitionId, dir: &Path) -> bool {
        if dir.parent().is_some_and(|drive| self.logs.was_checkpointed_on(id, drive)) {
            return false;
        }
        match owner_of_dir(dir).await {
            Ok(DirOwner::Unfinished(_)) => true,
            Ok(DirOwner::Topic(owner)) => owner != id.topic.0,
            Ok(DirOwner::Unknown) | Err(_) => false,
        }
    }

    /// Collects the replicas that were being added when the node stopped, no longer are, and that
    /// no shard has opened since. A shard that has opened one removes it itself.
    pub async fn collect_abandoned_replicas(self: &Rc<Self>, moved: &mut ReassignedDirs) {
        if !self.membership.is_member() {
            return;
        }
        for (id, dir) in std::mem::take(&mut moved.adding) {
            let image = self.images.current();
            let topic = image.topic_by_id(id.topic);
            let comes = topic.is_some_and(|topic| is_of_this_node(&image, topic, id));
            let index = image.index;
            let is_gone = move |there: Rc<Self>| async move { there.reassigned.is_gone(id, index) };
            if !comes && self.all_shards(is_gone).await {
                self.partitions.begin_removal(id);
                moved.dirs.insert((id, dir));
            }
        }
    }

    /// Whether the partition's files on this node belong to its current assignment.
    fn keeps_files(&self, image: &Image, topic: &Topic, id: PartitionId) -> bool {
        is_of_this_node(image, topic, id) && !self.reassigned.has_earlier_files(image, id)
    }

    fn reassigned_away(&self, image: &Image, id: PartitionId) -> bool {
        self.membership.is_member()
            && image.topic_by_id(id.topic).is_some_and(|topic| {
                image.placement(topic, id.index).is_some() && !self.keeps_files(image, topic, id)
            })
    }

    /// Removes the directories of reassigned partitions in the background, after startup.
    pub fn delete_reassigned_dirs(self: &Rc<Self>, moved: ReassignedDirs) {
        if !moved.dirs.is_empty() {
            self.spawn(Class::Background, |strays| async move {
                strays.remove_reassigned_dirs(moved).await
            });
        }
    }

    async fn remove_reassigned_dirs(&self, moved: ReassignedDirs) {
        if !self.membership.is_member() {
            return;
        }
        self.checkpointer.wait_checkpoints_pruned().await;
        let dirs: Vec<_> = moved.dirs.iter().map(|(id, dir)| (dir.clone(), id.topic.0)).collect();
        let aside = if moved.doomed { RenameReason::UnconfirmedStray } else { RenameReason::Stray };
        match self.log_store.rename_topic_dirs(&dirs, aside).await {
            Ok(_) if aside == RenameReason::Stray => {}
            Ok(_) => tracing::info!(
                partitions = dirs.len(),
                "removing files of partitions that were reassigned while this node was down"
            ),
            // They stay blocked: a returning partition would mistake these files for its own.
            Err(error) => {
                tracing::warn!(%error, "failed to remove reassigned replicas; will retry at the next start");
                return;
            }
        }
        for (id, _) in &moved.dirs {
            self.partitions.end_removal(*id);
        }
    }
}

/// Whether this node has a replica of the partition or is adding one.
fn is_of_this_node(image: &Image, topic: &Topic, id: PartitionId) -> bool {
    let placement = image.placement(topic, id.index);
    placement.is_some_and(|placement| placement.replicas.contains(&image.node))
        || image.is_adding_replica(id, image.node)
}

/// Kafka's own metadata log, in a data directory that Kafka has formatted.
const KAFKA_METADATA: &str = "__cluster_metadata";

/// Topic and partition of a directory that is not being deleted.
pub fn partition_of(name: &str) -> Option<(&str, i32)> {
    let (topic, index) = name.rsplit_once('-')?;
    let index: u32 = index.parse().ok()?;
    Some((topic, i32::try_from(index).ok()?))
        .filter(|(topic, _)| !topic.is_empty() && *topic != KAFKA_METADATA)
}

pub(crate) fn unreadable(dir: &Path, error: &io::Error) -> LogError {
    LogError::Io {
        operation: "list",
        file: dir.to_path_buf(),
        kind: error.kind(),
        message: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use cluster::ClusterShard;
    use metadata::{MetadataRecord, PartitionId, RaftGroupId};
    use replica::fixture::{TOPIC, on_a_shard, reassigned_away};
    use runtime::fs;

    use super::partition_of;
    use crate::Upkeep;

    #[test]
    fn an_unopened_adding_replica_is_removed_with_its_topic() {
        on_a_shard(|bench| async move {
            let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
            let shard = &bench.shard;
            bench.join_a_cluster();
            let (here, index) = (RaftGroupId(1), 0);
            let mut moved = reassigned_away();
            moved.push(MetadataRecord::BeginReassignment { topic: TOPIC, index, to: here, id: 0 });
            bench.change(&moved).await;
            bench.run_until(|| shard.partitions.removing() == 0).await;
            bench.write(1, 1_000).await;
            shard.flusher.flush().await.unwrap();

            // The directory as a previous run left it.
            let data_dir = &shard.shard.node.config.data_dir;
            let file = "partition.metadata";
            let owner = fs::read(data_dir.join("t-1").join(file)).await.unwrap();
            let dir = data_dir.join("t-0");
            fs::create_dir_all(&dir).await.unwrap();
            fs::write_atomic(dir.join(file), &owner).await.unwrap();
            let mut moved = upkeep.strays.rename_strays(&shard.images.current()).await;
            assert!(fs::exists(&dir).await.unwrap(), "the replica is being added");

            bench.change(&[MetadataRecord::DeleteTopic { topic: TOPIC }]).await;
            upkeep.strays.collect_abandoned_replicas(&mut moved).await;
            upkeep.strays.delete_reassigned_dirs(moved);
            let id = PartitionId { topic: TOPIC, index };
            assert!(shard.partitions.is_removing(id));
            bench.run_until(|| shard.partitions.removing() == 0).await;
            assert!(!fs::exists(&dir).await.unwrap());
        });
    }

    #[test]
    fn a_stale_directory_with_the_name_of_a_partition_does_not_outlast_it() {
        on_a_shard(|bench| async move {
            let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
            let shard = &bench.shard;
            bench.join_a_cluster();
            let [unfinished, earlier] =
                ["t-0", "t-1"].map(|name| shard.shard.node.config.data_dir.join(name));
            let owner = b"version: 0\ntopic_id: TWtVM09FVkJOVGN3TlRKRQ";
            for (dir, file) in
                [(&unfinished, "partition.metadata.tmp"), (&earlier, "partition.metadata")]
            {
                fs::create_dir_all(dir).await.unwrap();
                fs::write_atomic(dir.join(file), owner).await.unwrap();
            }
            upkeep.strays.rename_strays(&shard.images.current()).await;
            bench.change(&[MetadataRecord::DeleteTopic { topic: TOPIC }]).await;
            assert!(!fs::exists(&unfinished).await.unwrap());
            assert!(!fs::exists(&earlier).await.unwrap());
        });
    }

    #[test]
    fn partition_directories_are_distinguished_from_others() {
        assert_eq!(partition_of("a-b-17"), Some(("a-b", 17)));
        assert_eq!(partition_of("t--1"), Some(("t-", 1)), "a topic may end with a dash");
        for other in ["t", "-3", "t-x", "t-0.0123-delete", "lost+found", "__cluster_metadata-0"] {
            assert_eq!(partition_of(other), None, "{other}");
        }
    }
}
