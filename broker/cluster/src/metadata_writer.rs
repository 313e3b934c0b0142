//! Changes cluster metadata: validate against the newest image, commit to Raft group 0, publish to
//! every shard.
//!
//! Lives on: the shard that hosts Raft group 0 ([`METADATA_SHARD`]); other shards call it.
//!
//! Contract: one change at a time (Kafka's controller is single-threaded too). A change completes
//! after its records are durable and every shard of this node has installed an image that contains
//! them, so a client that created a topic finds it on any connection. A change costs one commit, and
//! on each shard work in proportion to what it changes (`metadata::ImageDelta`). A node that does
//! not lead the group leases the write lock from the leader (`change.rs`); validation runs on the
//! node that received the request, against the same image.
//!
//! Group leaders are in the image too, but not in the log: they change without the lock.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use context::Sharded;
use futures_util::future::{LocalBoxFuture, join_all};
use metadata::{
    Image, LeaderAnnouncement, METADATA_GROUP, METADATA_SHARD, MetadataRecord, RaftGroupId,
    SnapshotEncoder, decode_records, encode_records,
};
use raft_group::{EntryKind, Leadership, ProposeError};
use replica::{MetadataChanges, StoredMetadata};
use runtime::sync::{Notify, Permit, Semaphore, oneshot};
use runtime::task::compute_urgent;
use runtime::time::timeout;

use crate::recent_metadata::RecentMetadata;
use crate::shard::ClusterShard;

pub use controller::{Change, ChangeError};

/// The newest image and the pending changes, on the metadata shard.
pub struct MetadataWriter {
    one_at_a_time: Semaphore,
    latest: RefCell<Arc<Image>>,
    applied_index: Cell<u64>,
    applied: Notify,
    /// Proposed entries by index: their term, and a sender for whether that entry was applied
    /// there.
    expected: RefCell<BTreeMap<u64, (u64, oneshot::Sender<bool>)>>,
    /// The last announced leader of each group that the image does not have yet.
    early: RefCell<BTreeMap<u64, LeaderAnnouncement>>,
    snapshots: RefCell<SnapshotEncoder>,
    recent: RefCell<RecentMetadata>,
}

/// How long a change waits for earlier entries to be applied.
const APPLY_WAIT_MAX: Duration = Duration::from_secs(2);
/// The most unknown groups whose leader is remembered; leaders repeat their announcements.
const EARLY_MAX: usize = 1024;

impl MetadataWriter {
    /// A writer whose newest image is `image`.
    pub fn new(image: Arc<Image>, applied_index: u64) -> MetadataWriter {
        MetadataWriter {
            one_at_a_time: Semaphore::new(1),
            latest: RefCell::new(image),
            applied_index: Cell::new(applied_index),
            applied: Notify::new(),
            expected: RefCell::default(),
            early: RefCell::default(),
            snapshots: RefCell::default(),
            recent: RefCell::new(RecentMetadata::after(applied_index)),
        }
    }

    /// The newest image; shards may still hold an older one.
    pub fn latest(&self) -> Arc<Image> {
        self.latest.borrow().clone()
    }

    /// The newest image as encoded records; it covers [`MetadataWriter::applied_index`].
    pub(crate) fn snapshot(&self) -> Vec<u8> {
        self.snapshots.borrow_mut().encode(&self.latest())
    }

    /// Like [`MetadataWriter::snapshot`], but always with the cluster id. A stored snapshot has it
    /// only once a node has registered as a peer, which follows the entry that commits the id.
    pub(crate) fn snapshot_for_peer(&self) -> Vec<u8> {
        let image = self.latest();
        if image.cluster_id.is_empty() || image.nodes.values().any(|node| node.link.is_some()) {
            return self.snapshot();
        }
        let id = MetadataRecord::ClusterId { id: image.cluster_id.to_string() };
        encode_records(&[image.to_records(), vec![id]].concat())
    }

    /// The newest image, and the entries after the index `since`, which a checkpoint has.
    pub(crate) fn changes(&self, since: Option<u64>) -> MetadataChanges {
        let index = self.applied_index();
        let since = since.filter(|since| *since <= index);
        let entries = since.and_then(|since| self.recent.borrow_mut().since(since));
        MetadataChanges { index, image: self.latest(), entries }
    }

    /// Starts from the metadata of a checkpoint, instead of an empty image.
    ///
    /// # Errors
    /// A message if the snapshot is of another version or is inconsistent.
    pub fn restore(&self, stored: &StoredMetadata) -> Result<(), String> {
        let mut image = (*self.latest()).clone();
        stored.apply_to(&mut image)?;
        image.version += 1;
        self.latest.replace(Arc::new(image));
        self.applied_index.set(stored.index);
        let last = stored.parts.last().map_or(stored.index, |(index, _)| *index);
        self.recent.replace(RecentMetadata::after(last));
        Ok(())
    }

    /// Replaces the image with a newer snapshot. Group leaders are not in snapshots and are kept.
    ///
    /// # Errors
    /// A message if the snapshot is of another version or is inconsistent; the image is then
    /// unchanged.
    pub fn replace(&self, records: &[u8], index: u64) -> Result<(), String> {
        if index <= self.applied_index.get() {
            return Ok(());
        }
        let before = self.latest();
        let mut image =
            Image::empty("", before.node, before.shards, before.file_defaults().clone());
        image.index = index;
        for record in decode_records(records)? {
            image.apply(&record).map_err(|e| e.to_string())?;
        }
        if image.cluster_id.is_empty() {
            image.cluster_id = before.cluster_id.clone();
        }
        image.keep_volatile_state(&before);
        self.note_early(&mut image);
        image.version = before.version + 1;
        self.latest.replace(Arc::new(image));
        self.recent.replace(RecentMetadata::after(index));
        self.passed(index, 0);
        Ok(())
    }

    /// Applies a committed metadata entry. An invalid one is fatal, since its frame's checksum
    /// matched.
    pub fn apply(&self, index: u64, term: u64, payload: &Bytes) {
        if index <= self.applied_index.get() {
            return;
        }
        let records =
            decode_records(payload).unwrap_or_else(|e| panic!("metadata entry {index}: {e}"));
        let mut image = (*self.latest()).clone();
        image.index = index;
        image.apply_all(&records).unwrap_or_else(|e| panic!("metadata entry {index}: {e}"));
        self.note_early(&mut image);
        image.version += 1;
        self.latest.replace(Arc::new(image));
        self.recent.borrow_mut().push(index, payload);
        self.passed(index, term);
    }

    /// Remembers the leader of a group that this node does not know yet: a majority may elect one
    /// before all nodes have the metadata.
    fn keep_early(&self, led: LeaderAnnouncement) {
        let mut early = self.early.borrow_mut();
        if early.len() < EARLY_MAX || early.contains_key(&led.group) {
            early.insert(led.group, led);
        }
    }

    /// Moves the remembered leaders of groups that `image` now contains into it.
    fn note_early(&self, image: &mut Image) {
        let mut early = self.early.borrow_mut();
        early.retain(|group, led| {
            let is_known = image.groups.contains_key(&RaftGroupId(*group));
            if is_known {
                image.note_leader(led.clone());
            }
            !is_known
        });
    }

    /// Applies an entry without records. The image still advances to this index: other nodes may
    /// have it from a snapshot that ends here, and require it in the logs of their groups.
    pub fn advance(&self, index: u64, term: u64) {
        if index <= self.applied_index.get() {
            return;
        }
        self.annotate(|image| {
            image.index = index;
            true
        });
        self.passed(index, term);
    }

    /// Records that the image covers everything up to `index`, and notifies the waiters.
    fn passed(&self, index: u64, term: u64) {
        if index <= self.applied_index.get() {
            return;
        }
        self.applied_index.set(index);
        loop {
            let mut expected = self.expected.borrow_mut();
            let Some(first) = expected.first_entry().filter(|first| *first.key() <= index) else {
                break;
            };
            let is_it = *first.key() == index && first.get().0 == term;
            let _ = first.remove().1.send(is_it);
        }
        self.applied.notify_waiters();
    }

    /// Fails all pending proposals, which may be lost now that this node no longer leads.
    pub fn lost_leadership(&self) {
        for (_, (_, waiting)) in self.expected.take() {
            let _ = waiting.send(false);
        }
    }

    /// Acquires the lock that serializes metadata changes.
    pub async fn lock(&self) -> Permit {
        self.one_at_a_time.acquire(1).await
    }

    /// Changes parts of the image that are not in the log.
    pub fn annotate(&self, change: impl FnOnce(&mut Image) -> bool) -> bool {
        let mut image = (*self.latest()).clone();
        let changed = change(&mut image);
        if changed {
            image.version += 1;
            self.latest.replace(Arc::new(image));
        }
        changed
    }

    /// Index of the last applied entry.
    pub fn applied_index(&self) -> u64 {
        self.applied_index.get()
    }

    /// Waits until everything up to `index` is applied.
    pub async fn wait_applied(&self, index: u64) {
        while self.applied_index.get() < index {
            self.applied.notified().await;
        }
    }
}

/// Changes the metadata and publishes its images.
#[derive(Clone, Copy)]
pub struct Controller<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl<'a> Controller<'a> {
    /// Runs `validate` against the newest image on the metadata shard and commits its records.
    ///
    /// # Errors
    /// [`ChangeError`]; the change may still take effect.
    pub async fn change_metadata<T, F>(self, validate: F) -> Result<T, ChangeError>
    where
        T: Send + 'static,
        F: FnOnce(&Image) -> Change<T> + Send + 'static,
    {
        let change = move |shard: Rc<ClusterShard>| async move {
            shard.controller().change_here(validate).await
        };
        self.shard.on(METADATA_SHARD, change).await
    }

    /// Like [`Controller::change_metadata`], but `validate` runs off the shard: for a client's
    /// request, whose validation may take far longer than a time slice.
    ///
    /// # Errors
    /// [`ChangeError`]; the change may still take effect.
    pub async fn change_metadata_off_shard<T, F>(self, validate: F) -> Result<T, ChangeError>
    where
        T: Send + 'static,
        F: FnOnce(&Image) -> Change<T> + Send + 'static,
    {
        let change = move |shard: Rc<ClusterShard>| async move {
            let validate =
                async move |image: Arc<Image>| compute_urgent(move || validate(&image)).await;
            shard.controller().change_with(validate).await
        };
        self.shard.on(METADATA_SHARD, change).await
    }

    /// `Controller::change_metadata` on the metadata shard itself; `validate` may read its local
    /// state.
    pub(crate) async fn change_here<T: 'static>(
        self,
        validate: impl FnOnce(&Image) -> Change<T> + 'static,
    ) -> Result<T, ChangeError> {
        self.change_with(async move |image: Arc<Image>| validate(&image)).await
    }

    async fn change_with<T: 'static>(
        self,
        validate: impl AsyncFnOnce(Arc<Image>) -> Change<T>,
    ) -> Result<T, ChangeError> {
        if !self.changes_metadata() {
            return match self.shard.cluster() {
                Some(_) => self.shard.leases().change_under_lease(validate).await,
                None => Err(ChangeError::NotController),
            };
        }
        let _lock = self.shard.metadata_writer().lock().await;
        self.change_with_lock(validate).await
    }

    /// `Controller::change_metadata` on the leader of the metadata group; the caller holds the lock.
    pub(crate) async fn change_with_lock<T>(
        self,
        validate: impl AsyncFnOnce(Arc<Image>) -> Change<T>,
    ) -> Result<T, ChangeError> {
        let seen = self.wait_metadata_applied().await;
        let change = validate(self.shard.metadata_writer().latest()).await;
        if !change.records.is_empty() {
            self.commit_records(&change.records, seen).await?;
            self.publish_metadata().await;
        }
        Ok(change.response)
    }

    fn last_metadata_index(self) -> u64 {
        self.shard.raft.status(METADATA_GROUP).map_or(0, |status| status.last_index.0)
    }

    /// Waits, with a timeout, until this node's whole metadata log is applied. Returns the applied
    /// index.
    pub(crate) async fn wait_metadata_applied(self) -> u64 {
        let writer = self.shard.metadata_writer();
        let _ = timeout(APPLY_WAIT_MAX, writer.wait_applied(self.last_metadata_index())).await;
        writer.applied_index()
    }

    /// Whether this node leads the metadata group and has applied the entries of earlier terms.
    pub fn leads_metadata(self) -> bool {
        let status = self.shard.raft.status(METADATA_GROUP);
        status.is_some_and(|status| status.leadership.leadership == Leadership::Ready)
    }

    /// Whether a change can be proposed here; a leader rejects changes during a leadership
    /// transfer.
    pub(crate) fn changes_metadata(self) -> bool {
        let status = self.shard.raft.status(METADATA_GROUP);
        status
            .is_some_and(|it| it.leadership.leadership == Leadership::Ready && !it.is_transferring)
    }

    /// Commits records that were validated at the applied index `seen`, and returns their index.
    /// The caller holds the lock.
    ///
    /// The log must have no entry after `seen`. A leader is ready shortly before its predecessor's
    /// last entries are applied, and one that lost and regained leadership has another leader's
    /// entries in its log.
    pub(crate) fn commit_records(
        self,
        records: &'a [MetadataRecord],
        seen: u64,
    ) -> LocalBoxFuture<'a, Result<u64, ChangeError>> {
        Box::pin(async move {
            let writer = self.shard.metadata_writer();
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
                match self.shard.raft.propose(METADATA_GROUP, EntryKind::Control, &payload) {
                    Ok(ticket) => break ticket,
                    // Produce fills the WAL faster than the disk writes it: wait for room like a batch.
                    Err(ProposeError::Backlog { .. }) => self.shard.raft.window_closed().await,
                    Err(_) => return Err(ChangeError::NotController),
                }
            };
            let (tx, rx) = oneshot::channel();
            assert!(
                seen < ticket.index.0,
                "metadata entry {} precedes applied index {seen}",
                ticket.index.0
            );
            writer.expected.borrow_mut().insert(ticket.index.0, (ticket.term.0, tx));
            match rx.await {
                Ok(true) => Ok(ticket.index.0),
                Ok(false) | Err(_) => Err(ChangeError::NotController),
            }
        })
    }

    /// Records that this node leads a group, and publishes that to every shard.
    pub async fn announce_leader(self, announced: LeaderAnnouncement) {
        let note = move |shard: Rc<ClusterShard>| async move {
            shard.metadata_writer().annotate(|image| image.note_leader(announced));
            shard.controller().publish_metadata().await;
        };
        self.shard.on(METADATA_SHARD, note).await;
    }

    /// Records the announcements of group leaders; on the metadata shard.
    pub async fn note_leaders(self, announced: Vec<LeaderAnnouncement>) {
        let writer = self.shard.metadata_writer();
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

    /// Sends the newest image to every shard and waits until each has installed it.
    pub fn publish_metadata(self) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            let image = self.shard.metadata_writer().latest();
            let calls = self.shard.shards().map(|to| {
                let image = image.clone();
                self.shard.on(to, move |shard| async move {
                    shard.replicas.installer().install(image).await
                })
            });
            join_all(calls).await;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::NodeId;

    fn writer() -> MetadataWriter {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        MetadataWriter::new(Arc::new(image), 0)
    }

    #[test]
    fn an_image_has_the_index_of_the_last_entry_even_if_empty_or_from_a_snapshot() {
        let group = RaftGroupId(1);
        let create = MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(1)] };
        let applied = writer();
        applied.apply(1, 1, &Bytes::from(encode_records(&[create])));
        applied.advance(2, 2);
        let records = applied.snapshot();
        let copied = writer();
        copied.replace(&records, applied.applied_index()).unwrap();
        assert_eq!((applied.latest().index, copied.latest().index), (2, 2));
        applied.advance(1, 1);
        assert_eq!(applied.latest().index, 2, "a repeated entry is ignored");
    }

    #[test]
    fn a_node_that_joins_before_any_has_registered_gets_the_cluster_id() {
        let defaults = writer().latest().file_defaults().clone();
        let joining = MetadataWriter::new(Arc::new(Image::empty("", NodeId(2), 1, defaults)), 0);
        joining.replace(&writer().snapshot_for_peer(), 1).unwrap();
        assert_eq!(&*joining.latest().cluster_id, "c");
    }
}
