//! The newest image: what this node has applied of the metadata log, and the announced leaders.
//!
//! Lives on: the metadata shard, in the [`crate::MetadataWriter`]. Other shards, and this one's own
//! partitions, see an image only once it is published.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use metadata::{
    Image, LeaderAnnouncement, MetadataRecord, RaftGroupId, SnapshotEncoder, decode_records,
    encode_records,
};
use replica::{MetadataChanges, StoredMetadata};
use runtime::sync::{Notify, Permit, Semaphore, oneshot};

use crate::recent_metadata::RecentMetadata;

/// The newest image and the pending changes, on the metadata shard.
pub struct AppliedMetadata {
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

/// The most unknown groups whose leader is remembered; leaders repeat their announcements.
const EARLY_MAX: usize = 1024;

impl AppliedMetadata {
    /// Starts with `image` as the newest.
    pub fn new(image: Arc<Image>, applied_index: u64) -> AppliedMetadata {
        AppliedMetadata {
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

    /// The newest image as encoded records; it covers [`AppliedMetadata::applied_index`].
    pub(crate) fn snapshot(&self) -> Vec<u8> {
        self.snapshots.borrow_mut().encode(&self.latest())
    }

    /// Like [`AppliedMetadata::snapshot`], but always with the cluster id. A stored snapshot has it
    /// only once a node has registered as a peer, which follows the entry that commits the id.
    pub fn snapshot_for_peer(&self) -> Vec<u8> {
        let image = self.latest();
        if image.cluster_id.is_empty() || image.nodes.values().any(|node| node.peering.is_some()) {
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
    pub(crate) fn keep_early(&self, led: LeaderAnnouncement) {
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

    /// Resolves to whether the entry that was proposed at `index` in `term` was applied there.
    pub(crate) fn expect(&self, index: u64, term: u64) -> oneshot::Receiver<bool> {
        let (tx, rx) = oneshot::channel();
        self.expected.borrow_mut().insert(index, (term, tx));
        rx
    }

    /// Fails all pending proposals, which may be lost now that this node no longer leads.
    pub fn lost_leadership(&self) {
        for (_, (_, waiting)) in self.expected.take() {
            let _ = waiting.send(false);
        }
    }

    /// Acquires the lock that serializes metadata changes. Membership changes need it too, because
    /// a change fails if any entry follows the one at which it was validated.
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

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::NodeId;

    fn writer() -> AppliedMetadata {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        AppliedMetadata::new(Arc::new(image), 0)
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
        let joining = AppliedMetadata::new(Arc::new(Image::empty("", NodeId(2), 1, defaults)), 0);
        joining.replace(&writer().snapshot_for_peer(), 1).unwrap();
        assert_eq!(&*joining.latest().cluster_id, "c");
    }
}
