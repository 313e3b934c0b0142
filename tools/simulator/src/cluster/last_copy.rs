//! What [`crate::last_copy`] needs to know about a cluster: releases, compaction and the bucket.

use super::stored::Stored;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition};
use crate::last_copy::{Host, LastCopies, Watched};
use bytes::Bytes;
use runtime::sim::NodeHandle;
use runtime::time::sleep;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

const BUCKET_INTERVAL: Duration = Duration::from_millis(100);

/// Watches an acknowledged batch, unless a power cut may take it, or compaction if it is aborted.
pub fn watch(cluster: &Cluster, at: &TopicPartition, base: i64, values: &[u64], records: &Bytes) {
    let is_transactional =
        record::BatchHeader::parse(records).is_ok_and(|it| it.is_transactional());
    let kind = TopicKind::of(&at.0);
    if kind != TopicKind::Memory && !(kind == TopicKind::Compacted && is_transactional) {
        cluster.last_copies.acknowledged(at, base, values, records);
    }
}

/// Checks the objects that nodes have deleted or replaced.
pub async fn watch_bucket(cluster: Rc<Cluster>) {
    loop {
        sleep(BUCKET_INTERVAL).await;
        let destroyed = std::mem::take(&mut cluster.store.state().destroyed);
        for (key, bytes) in destroyed.into_iter().filter(|(key, _)| !key.contains("/backup-")) {
            cluster.last_copies.threaten(Path::new(&key), &bytes, 0..bytes.len());
        }
        LastCopies::check(&*cluster, "a request to the object store");
    }
}

impl Host for Cluster {
    fn last_copies(&self) -> &LastCopies {
        &self.last_copies
    }

    fn nodes(&self) -> &[NodeHandle] {
        &self.nodes
    }

    /// The `retention` feature checks the limits itself.
    fn is_released(&self, batch: &Watched) -> bool {
        let deleted = self.deletions.borrow().get(&batch.at).map_or(0, |it| it.requested);
        batch.next_offset() <= deleted || TopicKind::of(&batch.at.0) == TopicKind::Retained
    }

    fn is_kept_otherwise(&self, batch: &Watched) -> bool {
        let kind = TopicKind::of(&batch.at.0);
        if kind != TopicKind::Compacted {
            let objects = &self.store.state().objects;
            // No consumer can read a backup.
            return objects.iter().any(|(key, it)| !key.contains("/backup-") && batch.is_in(it));
        }
        // Compaction rewrites the batch, and must keep the records whose keys are unique.
        let records = (batch.base_offset..).zip(&batch.values);
        let mut unique: Vec<_> = records.filter(|it| kind.has_unique_key(*it.1)).collect();
        for node in &self.nodes {
            if !unique.is_empty() {
                let stored = Stored::read(node, &batch.at);
                unique.retain(|(offset, value)| stored.values.get(offset) != Some(value));
            }
        }
        unique.is_empty()
    }

    fn may_be_damaged(&self, batch: &Watched) -> bool {
        let is_corrupt = |node| self.lasting.is_corrupt(&batch.at, node);
        self.corrupted.get() || (0..self.nodes.len()).any(is_corrupt)
    }

    fn report(&self, violation: String) {
        self.violation(violation);
    }
}
