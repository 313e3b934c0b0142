//! Changes cluster metadata: validate against the newest image, commit to Raft group 0, publish to
//! every shard.
//!
//! Lives on: every shard. The one that hosts Raft group 0 ([`METADATA_SHARD`]) does the work, and
//! the others call it.
//!
//! Contract: one change at a time (Kafka's controller is single-threaded too). A change completes
//! after its records are durable and every shard of this node has installed an image that contains
//! them, so a client that created a topic finds it on any connection. A change costs one commit, and
//! on each shard work in proportion to what it changes (`metadata::ImageDelta`). A node that does
//! not lead the group leases the write lock from the leader (`leases.rs`); validation runs on the
//! node that received the request, against the same image.
//!
//! Group leaders are in the image too, but not in the log: they change without the lock.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::{Images, Router, ShardContext, Sharded};
use futures_util::future::{LocalBoxFuture, join_all};
use metadata::{
    Image, LeaderAnnouncement, METADATA_GROUP, METADATA_SHARD, MetadataRecord, NodeId, OfflineSet,
    RaftGroupId, encode_records, node_of,
};
use raft_group::{EntryKind, Leadership, ProposeError};
use replica::{ImageInstaller, Raft};
use runtime::sync::Notify;
use runtime::task::{Class, compute_urgent};
use runtime::time::timeout;

use crate::applied_metadata::AppliedMetadata;
use crate::peers::Peers;

pub(crate) mod members;
pub(crate) mod under_lease;

pub use controller::{Change, ChangeError};

/// How long a change waits for earlier entries to be applied.
const APPLY_WAIT_MAX: Duration = Duration::from_secs(2);

/// Changes the metadata and publishes its images.
pub struct MetadataWriter {
    shard: ShardContext,
    raft: Rc<Raft>,
    installer: Rc<ImageInstaller>,
    peers: Rc<Peers>,
    /// Only on the metadata shard.
    applied: Option<AppliedMetadata>,
    /// Notified when there is an image that not every shard has.
    unpublished: Notify,
    /// The term in which this node last stepped down from leading each group.
    ended_terms: RefCell<BTreeMap<RaftGroupId, u64>>,
}

impl Sharded for MetadataWriter {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl MetadataWriter {
    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        raft: &Rc<Raft>,
        installer: &Rc<ImageInstaller>,
        peers: &Rc<Peers>,
    ) -> Rc<MetadataWriter> {
        shard.router.register(MetadataWriter {
            shard: shard.clone(),
            raft: raft.clone(),
            installer: installer.clone(),
            peers: peers.clone(),
            applied: (shard.id == METADATA_SHARD)
                .then(|| AppliedMetadata::new(images.current(), 0)),
            unpublished: Notify::new(),
            ended_terms: RefCell::default(),
        })
    }

    /// The applied metadata log.
    ///
    /// # Panics
    /// On any shard but [`METADATA_SHARD`]: a defect in routing.
    pub fn applied(&self) -> &AppliedMetadata {
        self.applied.as_ref().expect("only the metadata shard writes metadata")
    }

    /// The newest image; on the metadata shard. Shards may still hold an older one.
    pub fn latest(&self) -> Arc<Image> {
        self.applied().latest()
    }

    /// Index of the last applied entry; on the metadata shard.
    pub fn applied_index(&self) -> u64 {
        self.applied().applied_index()
    }

    /// Changes parts of the image that are not in the log, without publishing it; on the metadata
    /// shard. `change` returns whether it changed anything, and so does this.
    pub fn annotate(&self, change: impl FnOnce(&mut Image) -> bool) -> bool {
        self.applied().annotate(change)
    }

    /// Runs `validate` against the newest image on the metadata shard and commits its records.
    ///
    /// # Errors
    /// [`ChangeError`]; the change may still take effect.
    pub async fn change_metadata<T, F>(self: &Rc<Self>, validate: F) -> Result<T, ChangeError>
    where
        T: Send + 'static,
        F: FnOnce(&Image) -> Change<T> + Send + 'static,
    {
        let change = move |there: Rc<Self>| async move { there.change_here(validate).await };
        self.on(METADATA_SHARD, change).await
    }

    /// Like [`MetadataWriter::change_metadata`], but `validate` runs off the shard: for a client's
    /// request, whose validation may take far longer than a time slice.
    ///
    /// # Errors
    /// [`ChangeError`]; the change may still take effect.
    pub async fn change_metadata_off_shard<T, F>(
        self: &Rc<Self>,
        validate: F,
    ) -> Result<T, ChangeError>
    where
        T: Send + 'static,
        F: FnOnce(&Image) -> Change<T> + Send + 'static,
    {
        let change = move |there: Rc<Self>| async move {
            let validate =
                async move |image: Arc<Image>| compute_urgent(move || validate(&image)).await;
            there.change_with(validate).await
        };
        self.on(METADATA_SHARD, change).await
    }

    /// `MetadataWriter::change_metadata` on the metadata shard itself; `validate` may read its local
    /// state.
    pub async fn change_here<T: 'static>(
        self: &Rc<Self>,
        validate: impl FnOnce(&Image) -> Change<T> + 'static,
    ) -> Result<T, ChangeError> {
        self.change_with(async move |image: Arc<Image>| validate(&image)).await
    }

    async fn change_with<T: 'static>(
        self: &Rc<Self>,
        validate: impl AsyncFnOnce(Arc<Image>) -> Change<T>,
    ) -> Result<T, ChangeError> {
        if !self.changes_metadata() {
            return match self.peers.is_clustered() {
                true => self.change_under_lease(validate).await,
                false => Err(ChangeError::NotController),
            };
        }
        let _lock = self.applied().lock().await;
        self.change_with_lock(validate).await
    }

    /// `MetadataWriter::change_metadata` on the leader of the metadata group; the caller holds the lock.
    pub(crate) async fn change_with_lock<T>(
        self: &Rc<Self>,
        validate: impl AsyncFnOnce(Arc<Image>) -> Change<T>,
    ) -> Result<T, ChangeError> {
        let seen = self.wait_metadata_applied().await;
        let change = validate(self.latest()).await;
        if !change.records.is_empty() {
            self.commit_records(&change.records, seen).await?;
            self.publish_metadata().await;
        } else if !self.confirm_leadership().await {
            return Err(ChangeError::NotController);
        }
        Ok(change.response)
    }

    /// Whether this node's image is the newest. A change without records commits nothing that would
    /// show it, and a deposed leader would report as done what a later change has undone.
    pub(crate) async fn confirm_leadership(&self) -> bool {
        !self.peers.is_clustered() || self.raft.confirm_leadership(METADATA_GROUP).await
    }

    fn last_metadata_index(&self) -> u64 {
        self.raft.status(METADATA_GROUP).map_or(0, |status| status.last_index.0)
    }

    /// Waits, with a timeout, until this node's whole metadata log is applied. Returns the applied
    /// index.
    pub(crate) async fn wait_metadata_applied(&self) -> u64 {
        let writer = self.applied();
        let _ = timeout(APPLY_WAIT_MAX, writer.wait_applied(self.last_metadata_index())).await;
        writer.applied_index()
    }

    /// Whether this node leads the metadata group and has applied the entries of earlier terms.
    pub fn leads_metadata(&self) -> bool {
        let status = self.raft.status(METADATA_GROUP);
        status.is_some_and(|status| status.leadership.leadership == Leadership::Ready)
    }

    /// The leader of the metadata group, according to this node's replica.
    pub fn metadata_leader(&self) -> Option<NodeId> {
        if self.leads_metadata() {
            return Some(self.shard.node.node_id());
        }
        match self.raft.status(METADATA_GROUP)?.leadership.leadership {
            Leadership::Following(leader) => leader.and_then(node_of),
            _ => None,
        }
    }

    /// Whether a change can be proposed here; a leader rejects changes during a leadership
    /// transfer.
    pub(crate) fn changes_metadata(&self) -> bool {
        let status = self.raft.status(METADATA_GROUP);
        status
            .is_some_and(|it| it.leadership.leadership == Leadership::Ready && !it.is_transferring)
    }

    /// Commits records that were validated at the applied index `seen`, and returns their index.
    /// The caller holds the lock.
    ///
    /// The log must have no entry after `seen`. A leader is ready shortly before its predecessor's
    /// last entries are applied, and one that lost and regained leadership has another leader's
    /// entries in its log.
    pub(crate) fn commit_records<'a>(
        &'a self,
        records: &'a [MetadataRecord],
        seen: u64,
    ) -> LocalBoxFuture<'a, Result<u64, ChangeError>> {
        Box::pin(async move {
            let writer = self.applied();
            if let Err(error) = writer.latest().check(records) {
                // Once committed, the entry would crash every node, and again at each start.
                tracing::error!(%error, "rejected a change that is inconsistent with the metadata");
                return Err(ChangeError::NotController);
            }
            let payload = encode_records(records);
            let ticket = loop {
                if !self.leads_metadata() || self.last_metadata_index() != seen {
                    return Err(ChangeError::NotController);
                }
                match self.raft.propose(METADATA_GROUP, EntryKind::Control, &payload) {
                    Ok(ticket) => break ticket,
                    // Produce fills the WAL faster than the disk writes it: wait for room like a batch.
                    Err(ProposeError::Backlog { .. }) => self.raft.window_closed().await,
                    Err(_) => return Err(ChangeError::NotController),
                }
            };
            assert!(
                seen < ticket.index.0,
                "metadata entry {} precedes applied index {seen}",
                ticket.index.0
            );
            match writer.expect(ticket.index.0, ticket.term.0).await {
                Ok(true) => Ok(ticket.index.0),
                Ok(false) | Err(_) => Err(ChangeError::NotController),
            }
        })
    }

    /// Records that this node leads a group, and publishes that to every shard.
    pub async fn announce_leader(self: &Rc<Self>, announced: LeaderAnnouncement) {
        let note = move |there: Rc<Self>| async move {
            there.annotate(|image| image.note_leader(announced));
            there.publish_metadata().await;
        };
        self.on(METADATA_SHARD, note).await;
    }

    /// Records that this node no longer leads a group; on the metadata shard.
    pub(crate) fn note_step_down(self: &Rc<Self>, group: RaftGroupId, term: u64) {
        self.ended_terms.borrow_mut().insert(group, term);
        if self.annotate(|image| image.note_step_down(group, term)) {
            self.publish_soon();
        }
    }

    /// Whether a step-down has overtaken this report of one of the node's shards.
    pub(crate) fn has_ended(&self, led: &LeaderAnnouncement) -> bool {
        self.ended_terms.borrow().get(&RaftGroupId(led.group)) == Some(&led.term)
    }

    /// Records the announcements of group leaders; on the metadata shard.
    pub async fn note_leaders(self: &Rc<Self>, announced: Vec<LeaderAnnouncement>) {
        let writer = self.applied();
        let latest = writer.latest();
        if !announced.iter().any(|led| latest.may_change_leader(led)) {
            return; // avoids a needless copy of the image
        }
        let note = |image: &mut Image| {
            let mut changed = false;
            for led in announced {
                match image.groups.contains_key(&RaftGroupId(led.group)) {
                    true => changed |= image.note_leader(led),
                    false => writer.keep_early(led),
                }
            }
            changed
        };
        if writer.annotate(note) {
            self.publish_metadata().await;
        }
    }

    /// Puts the offline replicas of `node` into the image of every shard; on the metadata shard.
    pub fn publish_offline(self: &Rc<Self>, node: NodeId, offline: OfflineSet) {
        if *self.latest().offline.of(node) == offline {
            return;
        }
        self.annotate(|image| {
            image.offline.set(node, offline);
            true
        });
        self.spawn(Class::Latency, async |writer| writer.publish_metadata().await);
    }

    /// Schedules publication of the newest image to all shards. On a standalone node the change
    /// itself publishes it.
    pub fn publish_soon(&self) {
        if self.peers.is_clustered() {
            self.unpublished.notify_one();
        }
    }

    /// Waits for [`MetadataWriter::publish_soon`].
    pub(crate) async fn unpublished(&self) {
        self.unpublished.notified().await;
    }

    /// Sends the newest image to every shard and waits until each has installed it.
    pub fn publish_metadata(self: &Rc<Self>) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let image = self.applied().latest();
            let calls = self.shards().map(|to| {
                let image = image.clone();
                self.on(to, move |there| async move { there.installer.install(image).await })
            });
            join_all(calls).await;
        })
    }
}
