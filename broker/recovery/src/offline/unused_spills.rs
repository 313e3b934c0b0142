//! Disposes of the spill logs that no checkpoint names: a crash leaves them, and so does a drive
//! that fails while it holds one.
//!
//! Runs on shard 0, at startup and when a drive comes back. Such a log may hold the last copy of
//! its records. It therefore becomes an unconfirmed stray.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use context::{Images, Router, ShardContext, Sharded, private_dir};
use futures_util::future::join_all;
use local_store::log::{LogError, LogStore, RenameReason};
use metadata::METADATA_SHARD;
use replica::{
    Checkpointer, HandoverStages, Membership, ReplicaObserver, ReplicaShard, Spills,
    partition_of_spill,
};
use runtime::fs;
use runtime::task::Class;

/// Disposes of unused spill logs.
pub(crate) struct UnusedSpills {
    shard: ShardContext,
    images: Images,
    membership: Membership,
    log_store: Rc<LogStore>,
    spills: Rc<Spills>,
    checkpointer: Rc<Checkpointer>,
    handovers: Rc<HandoverStages>,
}

impl Sharded for UnusedSpills {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl UnusedSpills {
    pub(crate) fn new(replicas: &ReplicaShard) -> Rc<UnusedSpills> {
        let part = replicas.shard.router.register(UnusedSpills {
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            membership: replicas.membership.clone(),
            log_store: replicas.log_store.clone(),
            spills: replicas.spills.clone(),
            checkpointer: replicas.checkpointer.clone(),
            handovers: replicas.handovers.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    /// Cleans up one drive in the background.
    pub(crate) fn clean_up(self: &Rc<Self>, drive: &Path) {
        let dir = private_dir(drive);
        self.spawn(Class::Background, |this| async move {
            if let Err(error) = this.dispose_of_unused(&dir).await {
                tracing::warn!(%error, "failed to remove unused spill logs");
            }
        });
    }

    async fn dispose_of_unused(self: &Rc<Self>, dir: &Path) -> Result<(), LogError> {
        self.log_store.resume_deletions(dir).await?;
        let entries = fs::read_dir(dir).await.unwrap_or_default().into_iter();
        let spills =
            entries.filter_map(|it| Some((partition_of_spill(&it.name)?, dir.join(it.name))));
        let spills: Vec<_> = spills.collect();
        if spills.is_empty() {
            return Ok(());
        }
        self.checkpointer.wait_checkpoints_pruned().await;
        let used = self.shards().map(|to| self.on(to, |there| async move { there.used_spills() }));
        let used: BTreeSet<PathBuf> = join_all(used).await.into_iter().flatten().collect();

        for (id, spill) in spills.into_iter().filter(|(_, spill)| !used.contains(spill)) {
            // The rebuild of a partition's only replica may need it, and reads no confirmed stray.
            let is_kept = self.images.current().may_have_lost_topics()
                && self.membership.has_other_replicas(id);
            let reason = if is_kept { RenameReason::Stray } else { RenameReason::UnconfirmedStray };
            self.log_store.dispose_of(&[spill], reason).await?;
        }
        Ok(())
    }

    fn used_spills(&self) -> Vec<PathBuf> {
        self.spills.dirs().into_iter().chain(self.handovers.departed_spills()).collect()
    }
}

impl ReplicaObserver for UnusedSpills {
    fn hosting_started(self: Rc<Self>) {
        if self.shard.id == METADATA_SHARD {
            for drive in self.shard.node.drives.online() {
                self.clean_up(&drive.path);
            }
        }
    }
}
