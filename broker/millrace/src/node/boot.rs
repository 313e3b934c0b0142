//! Node startup: from a data directory to a serving node.
//!
//! Every start runs these steps in order:
//! 1. Shard 0 opens the data directory and sends the list of WAL streams to every shard.
//! 2. Each shard reads its stream (and any left over from a larger shard count) and sends the
//!    result to shard 0. Shard 0 picks the newest copy of each Raft group and sends it to the
//!    shard that now hosts the group.
//! 3. Shard 0 starts the metadata group, registers this node, creates missing data groups and
//!    publishes the image. In a multi-node cluster it waits for a metadata leader, and has then
//!    applied all earlier metadata changes.
//! 4. Every shard creates its partitions from the image and starts its data groups, which replays
//!    their entries.
//! 5. Every shard opens its listeners; the node is ready.
//!
//! A shard that fails logs the error once and aborts the others. Nothing has been acknowledged at
//! that point.

use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use cluster::{StartError, predecessor};
use context::{DataDirError, Message, NodeContext, OpenedData, Router, ShardContext, Sharded};
use futures_util::future::{Either, LocalBoxFuture, join_all, select};
use local_store::checkpoint::LogCheckpoint;
use local_store::wal::{Wal, WalError, WalReader};
use metadata::{METADATA_SHARD, PartitionId, RaftGroupId, hosting_shard};
use raft_group::{GroupError, RecoveredGroup, newest_of};
use replica::{
    CheckpointFailure, RecoveredLog, RecoveredStream, StreamError, keep_newer, newest_logs,
};
use runtime::Mutant;
use runtime::fs::MountedMirror;
use runtime::shards::{Context, Mailbox, ShardId};
use runtime::task::{self, Class};
use runtime::time::Instant;
use tiering::StoreClient;
use upkeep::ReassignedDirs;

use super::boot_hook::{BootHook, BootStep, reach};
use super::drives::{self, DriveSet, Streams, WalCopies};
use super::foreign_data::ForeignData;
use super::resharding::{finish_resharding, left_over_streams};
use super::{lost_majority, serving, start_log};
use crate::node::shard::Shard;

/// Recovered Raft groups and partition logs, to be distributed to the shards that host them.
#[derive(Default)]
pub struct Recovered {
    groups: Vec<RecoveredGroup>,
    /// With the number of each stream.
    logs: Vec<(u16, BTreeMap<String, LogCheckpoint>)>,
}

/// Messages between shards during startup.
pub enum BootMessage {
    /// From shard 0: the data directory is open and contains these streams.
    Opened(Arc<OpenedData>, Arc<Streams>),
    /// To shard 0: the contents of the sender's streams.
    Recovered(Recovered),
    /// From shard 0: the groups that the receiver hosts, and the segments of all partitions.
    Hosted(Vec<RecoveredGroup>, Arc<BTreeMap<PartitionId, RecoveredLog>>),
}

/// The state that a shard recovered from its own stream.
struct Start {
    reader: WalReader,
    /// Set on a node with several drives, for as long as the shard runs.
    mirror: Option<MountedMirror>,
    carried: BTreeMap<String, LogCheckpoint>,
    metadata: Option<replica::StoredMetadata>,
}

/// The groups and logs that a shard will host. On shard 0, also the stale copies of groups in
/// other streams.
#[derive(Default)]
struct Hosted {
    groups: Vec<RecoveredGroup>,
    logs: Arc<BTreeMap<PartitionId, RecoveredLog>>,
    stale_copies: Vec<(u16, RaftGroupId)>,
}

/// Why a node failed to start. Each message is one sentence.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// The data directory is unusable.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The data directory holds data of Kafka or of a development cluster.
    #[error(transparent)]
    Foreign(#[from] ForeignData),
    /// A WAL stream could not be recovered.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// Batches that the WAL refers to could not be recovered.
    #[error(transparent)]
    Extent(#[from] replica::UnreadableExtent),
    /// A WAL operation failed.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// A Raft group failed to start.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The checkpoint after a change of the shard count failed.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointFailure),
    /// The node could not take its place in the cluster.
    #[error(transparent)]
    Cluster(#[from] StartError),
    /// A listener could not be opened.
    #[error("{0}")]
    Listen(String),
    /// A drive's probe could not start.
    #[error("cannot start the thread that probes a drive: {0}")]
    Probe(std::io::Error),
    /// The metadata could not be restored or changed.
    #[error("{0}")]
    Metadata(String),
    /// Another shard failed and has logged the reason.
    #[error("another shard could not start")]
    Aborted,
    /// A stop signal arrived. The data directory is left as after a crash.
    #[error("the node was asked to stop during startup")]
    Stopped,
}

/// What only some nodes have.
#[derive(Clone)]
pub struct Extras {
    /// The object store, if tiered storage is on.
    pub store: Option<StoreClient>,
    /// Called at each [`BootStep`].
    pub hook: Option<Arc<dyn BootHook>>,
}

/// Runs one shard from startup to shutdown.
pub fn shard_main(
    context: Context<Message>,
    node: Arc<NodeContext>,
    extras: Extras,
) -> LocalBoxFuture<'static, ()> {
    let (id, count, mailbox) = (context.id, context.count, context.mailbox);
    let router = Router::new(id, count, mailbox.clone());
    Box::pin(async move {
        let boot = Boot { id, count, mailbox, node };
        if let Err(error) = run_shard(&boot, &router, extras).await {
            if !matches!(error, BootError::Aborted | BootError::Stopped) {
                boot.node.fail(error.to_string());
            }
            router.abort_all();
        }
    })
}

async fn run_shard(boot: &Boot, router: &Rc<Router>, extras: Extras) -> Result<(), BootError> {
    let (id, hook, began) = (boot.id, extras.hook.as_deref(), Instant::now());
    let (data, streams, drives) = boot.open().await?;
    let (start, found) = boot.recover(&data, &streams).await?;
    let (raft_groups, logs, took) = (found.groups.len(), start.carried.len(), began.elapsed());
    tracing::info!(shard = id.0, raft_groups, logs, ?took, "recovered the checkpoint and the WAL");
    let hosted = boot.exchange(found).await?;
    runtime::memory::touch(boot.node.memory.touched_cache_bytes(&boot.node.config)).await;
    let wal_options = data.space.fit_wal(replica::wal_options(&boot.node.config));
    let wal = Wal::start(start.reader, wal_options).await?;
    if let Some(mirror) = &start.mirror {
        WalCopies::start(&boot.node, id.0, mirror, &wal).await;
    }
    wal.protect_last_write();
    let shard = Shard::new(ShardContext::new(router, boot.node.clone(), data), wal, extras.store);
    shard.replicas.logs.open_file_system().await;
    // The logs name the drives from which the groups read their runs.
    shard.replicas.logs.keep_recovered_logs(hosted.logs);
    shard.replicas.group_host.keep_recovered(hosted.groups).await?;
    shard.replicas.checkpointer.carry(start.carried);
    if let Some(stored) = start.metadata.filter(|_| id == METADATA_SHARD) {
        shard.cluster.metadata_writer.applied().restore(&stored).map_err(BootError::Metadata)?;
    }
    shard.start_tasks();
    if id == METADATA_SHARD {
        let mut stop = Box::pin(serving::stop_requested());
        let boot =
            pin!(coordinate_boot(&shard, &streams.numbers, drives, hosted.stale_copies, hook));
        // A shard that failed to start responds to no call, and a majority may never form, so
        // startup must be interruptible.
        match select(boot, select(pin!(shard.router.finished()), stop.as_mut())).await {
            Either::Left((booted, _)) => booted?,
            Either::Right((Either::Left(_), _)) => return Err(BootError::Aborted),
            Either::Right((Either::Right(_), _)) => return Err(BootError::Stopped),
        }
        // Install the stop handler first: a supervisor may stop the node as soon as it is ready.
        serving::shut_down_gracefully(&shard, stop);
        // The simulator has neither scrapes nor operators.
        if !cfg!(simulation) {
            shard.monitor.start();
        }
        start_log::log_ready(&shard, began.elapsed());
        shard.node.set_ready(true);
        (shard.node.setup.on_ready)(&shard.node);
        reach(hook, BootStep::Ready, &shard).await;
    }
    shard.router.finished().await;
    Ok(())
}

struct Boot {
    id: ShardId,
    count: usize,
    mailbox: Mailbox<Message>,
    node: Arc<NodeContext>,
}

impl Boot {
    fn others(&self) -> impl Iterator<Item = ShardId> + use<> {
        let me = self.id;
        (0..self.count as u16).map(ShardId).filter(move |to| *to != me)
    }

    async fn receive(&self) -> Result<(ShardId, BootMessage), BootError> {
        match self.mailbox.recv().await {
            (from, Message::Boot(message)) => {
                Ok((from, *message.downcast().expect("only this module sends boot messages")))
            }
            (_, Message::Abort) => Err(BootError::Aborted),
            (from, _) => {
                let text = format!("shard {from} sent a call before this shard had started");
                Err(BootError::Metadata(text))
            }
        }
    }

    fn send(&self, to: ShardId, message: BootMessage) {
        self.mailbox.send(to, Message::Boot(Box::new(message)));
    }

    async fn open(&self) -> Result<(Arc<OpenedData>, Arc<Streams>, Option<DriveSet>), BootError> {
        if self.id != METADATA_SHARD {
            return match self.receive().await? {
                (_, BootMessage::Opened(data, streams)) => Ok((data, streams, None)),
                _ => Err(BootError::Aborted),
            };
        }
        let (data, streams, drives) = drives::open(&self.node).await?;
        let streams = Arc::new(streams);
        for to in self.others() {
            self.send(to, BootMessage::Opened(data.clone(), streams.clone()));
        }
        Ok((data, streams, drives))
    }

    /// Reads this shard's stream and the leftover streams assigned to it.
    ///
    /// The result is durable, because a group that changes shards supersedes an older copy in its
    /// new stream before it is completely written there.
    async fn recover(
        &self,
        data: &OpenedData,
        streams: &Streams,
    ) -> Result<(Start, Recovered), BootError> {
        let config = &self.node.config;
        let (own, mirror) = streams.read(&self.node, self.id.0).await?;
        let RecoveredStream { mut groups, logs, metadata, mut reader } = own;
        let (mut carried, mut logs) = (logs.clone(), vec![(self.id.0, logs)]);
        reader.make_durable().await?;
        let wal_file_bytes = data.space.fit_wal(replica::wal_options(config)).file_bytes;
        reader.shrink_files(wal_file_bytes).await?;
        for stream in left_over_streams(&streams.numbers, self.count) {
            if usize::from(stream) % self.count == self.id.index() {
                let (mut other, _mounted) = streams.read(&self.node, stream).await?;
                other.reader.make_durable().await?;
                other.reader.shrink_files(wal_file_bytes).await?;
                groups.extend(other.groups);
                logs.push((stream, other.logs.clone()));
                for (name, log) in other.logs {
                    keep_newer(&mut carried, name, log);
                }
            }
        }
        let start = Start { reader, mirror, carried, metadata };
        Ok((start, Recovered { groups, logs }))
    }

    /// Sends every Raft group to the shard that now hosts it. Returns this shard's groups.
    async fn exchange(&self, found: Recovered) -> Result<Hosted, BootError> {
        if self.id != METADATA_SHARD {
            self.send(METADATA_SHARD, BootMessage::Recovered(found));
            return match self.receive().await? {
                (_, BootMessage::Hosted(groups, logs)) => {
                    Ok(Hosted { groups, logs, stale_copies: Vec::new() })
                }
                _ => Err(BootError::Aborted),
            };
        }
        let mut groups = found.groups;
        let mut logs = found.logs;
        for _ in self.others() {
            match self.receive().await? {
                (_, BootMessage::Recovered(other)) => {
                    groups.extend(other.groups);
                    logs.extend(other.logs);
                }
                _ => return Err(BootError::Aborted),
            }
        }
        let newest = newest_of(groups);
        let logs = Arc::new(newest_logs(logs));
        let mut by_shard: BTreeMap<ShardId, Vec<RecoveredGroup>> = BTreeMap::new();
        let mut stale_copies = newest.stale_copies;
        for group in newest.groups {
            let host = hosting_shard(group.raft_group, self.count);
            if group.stream != host.0 {
                stale_copies.push((group.stream, group.raft_group));
            }
            by_shard.entry(host).or_default().push(group);
        }
        for to in self.others() {
            let groups = by_shard.remove(&to).unwrap_or_default();
            self.send(to, BootMessage::Hosted(groups, logs.clone()));
        }
        let groups = by_shard.remove(&self.id).unwrap_or_default();
        Ok(Hosted { groups, logs, stale_copies })
    }
}

/// Runs steps 3 to 5 on the metadata shard.
async fn coordinate_boot(
    shard: &Rc<Shard>,
    streams: &[u16],
    mut drives: Option<DriveSet>,
    stale_copies: Vec<(u16, RaftGroupId)>,
    hook: Option<&dyn BootHook>,
) -> Result<(), BootError> {
    if let Some(drives) = &mut drives {
        // A shard that responds has created its stream, and no group has moved there yet.
        shard.all_shards(|_| async { true }).await;
        drives
            .require_streams(shard.shards().map(|it| it.0).chain(streams.to_vec()).collect())
            .await?;
    }
    super::security::start_refreshing(shard);
    if shard.node.config.quorum.is_clustered() {
        let _claim = serving::claim_peer_port(&shard.node).await.map_err(BootError::Listen)?;
        let started = shard.shards().map(|to| {
            shard.on(to, |there| async move {
                there.cluster.start_cluster().inspect(|()| there.recovery.start_cluster_tasks())
            })
        });
        for result in join_all(started).await {
            result.map_err(BootError::Listen)?;
        }
        shard.cluster.given_up.load().await.map_err(BootError::Metadata)?;
        shard.groups.start_topic_replication();
        shard.transactions.coordinators.start_topic_replication();
        shard.api.share.coordinators.start_topic_replication();
    }
    reach(hook, BootStep::PeerPortOpen, shard).await;
    let is_new = shard.cluster.formation.bring_up_metadata().await?;
    reach(hook, BootStep::MetadataStarted, shard).await;
    let bound = shard.bind_first().await.map_err(BootError::Listen)?;
    let configured = bound.iter().take(shard.node.config.listeners.len());
    let _ = shard.node.bound.set(configured.map(|it| (it.name.clone(), it.address)).collect());
    let addresses = bound.iter().map(|it| it.address).collect();
    shard.cluster.start_watchdog(addresses).map_err(BootError::Listen)?;
    shard.cluster.start_balancing();
    shard.cluster.startup.register_node(&bound).await?;
    // The image is current: a registered node has applied everything before its registration.
    let image = shard.cluster.metadata_writer.latest();
    drives.iter().try_for_each(|drives| drives::check_history(drives, &image))?;
    let mut moved_away = match is_new || Mutant::StraysStay.is_on() {
        true => ReassignedDirs::default(),
        false => shard.upkeep.strays.rename_strays(&image).await,
    };
    shard.replicas.unreplayed.keep(&image).await?;
    shard.cluster.metadata_writer.publish_metadata().await;
    let host = shard.shards().map(|to| {
        let image = image.clone();
        shard
            .on(to, move |there| async move { there.replicas.installer.start_hosting(image).await })
    });
    join_all(host).await;
    shard.upkeep.strays.collect_abandoned_replicas(&mut moved_away).await;
    let ready = shard.shards().map(|to| {
        shard.on(to, |there| async move {
            there.replicas.extent_replay.wait_loaded().await?;
            there.cluster.startup.groups_ready().await?;
            there.recovery.restart_spills().await;
            there.replicas.extent_replay.finish().await.map_err(BootError::from)
        })
    });
    for result in join_all(ready).await {
        result?;
    }
    // Clients must never see a leader epoch lower than one that they already know.
    let known = shard
        .shards()
        .map(|to| shard.on(to, |there| async move { there.cluster.leaders.leaders_in_logs() }));
    shard.cluster.metadata_writer.note_leaders(join_all(known).await.concat()).await;
    // Deletions come first, because the next step may need the disk space.
    shard.recovery.leftovers.resume_deletions().await;
    finish_resharding(shard, streams, drives.as_mut(), stale_copies).await?;
    let watched = match drives {
        Some(drives) => drives::start_monitor(shard, drives).await,
        None => drives::watch_sole_drive(shard.node.clone()).await,
    };
    watched.map_err(BootError::Probe)?;
    if shard.node.is_recovering_alone.load(Ordering::Relaxed) {
        lost_majority::complete(shard).await?;
    }
    super::security::refresh(shard).await;
    let open_listeners = async || {
        let opened = shard.shards().map(|to| {
            let bound = bound.clone();
            shard.on(to, move |there| async move { there.open_listeners(bound) })
        });
        join_all(opened).await.into_iter().collect::<Result<(), _>>().map_err(BootError::Listen)
    };
    // Clients retry a connection, but not a rejected login.
    let awaits_users = super::credentials::lacks_bootstrap_users(shard);
    if !awaits_users {
        open_listeners().await?;
    }
    shard.upkeep.strays.delete_reassigned_dirs(moved_away);
    if shard.node.config.quorum.is_clustered() {
        task::spawn(Class::Background, shard.cluster.upgrades.clone().run_auto_finalize_loop())
            .detach();
        task::spawn(Class::Background, shard.cluster.vacancies.clone().claim_vote()).detach();
        task::spawn(
            Class::Background,
            predecessor::watch(
                shard.node.clone(),
                shard.replicas.images.clone(),
                shard.cluster.peers.clone(),
                is_new,
            ),
        )
        .detach();
    }
    shard.upkeep.disk_monitor.start();
    super::memory_monitor::start(shard);
    super::credentials::start(shard).await;
    if awaits_users {
        open_listeners().await?;
    }
    Ok(())
}
