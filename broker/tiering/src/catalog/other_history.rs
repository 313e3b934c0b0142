//! Finds the traces that another history of the cluster has left in its directory, and preserves
//! them.
//!
//! Lives on: the metadata shard, which asks the others for their partitions' ends. It has no state.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use cluster::MetadataWriter;
use context::{Router, ShardContext, Sharded};
use futures_util::future::{join_all, try_join_all};
use metadata::TopicId;
use remote_log::{CatalogTopic, Layout, ManifestName, TopicCatalog, decode_object, encode_object};
use replica::Partitions;

use super::deleted_topics::{Absent, DeletedTopics};
use super::error::CustodyError;
use super::{newest_manifest, stored_manifests};
use crate::bucket::Bucket;
use crate::inventory::record_inventory;

/// Requests that are sent at a time.
const REQUESTS_MAX: usize = 32;

pub(crate) struct OtherHistory {
    pub shard: ShardContext,
    pub partitions: Partitions,
    pub writer: Rc<MetadataWriter>,
    pub topics: Rc<DeletedTopics>,
}

impl Sharded for OtherHistory {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl OtherHistory {
    /// Whether the catalog names a topic that has segments and no marker, and of which the metadata
    /// knows nothing. Below format version 7, that includes one that was deleted before a restart.
    pub async fn has_unknown_topic(&self, bucket: &Bucket) -> Result<bool, CustodyError> {
        Ok(!self.catalog_entries(bucket, |it| !it.is_deleted && !it.is_kept).await?.is_empty())
    }

    /// Whether the catalogs report records that a replica on this node lacks. A replica that only
    /// lags counts too, until it has caught up.
    pub async fn has_newer_records(self: &Rc<Self>, bucket: &Bucket) -> Result<bool, CustodyError> {
        let manifest = Arc::new(newest_manifest(bucket).await?);
        let lacks_records = move |there: Rc<OtherHistory>| async move {
            there.partitions.owned().iter().filter(|it| !it.is_offline()).any(|partition| {
                let reported = manifest.partition(partition.id.topic.0, partition.id.index);
                reported.is_some_and(|it| it.end_offset > partition.state().high_watermark())
            })
        };
        let checks = self.shards().map(|to| self.on(to, lacks_records.clone()));
        Ok(join_all(checks).await.contains(&true))
    }

    /// Marks everything that may hold the other history's records. What this one has deleted since
    /// the fork, be it a topic or a range of offsets, proves nothing about those.
    pub async fn keep(&self, bucket: &Bucket) -> Result<(), CustodyError> {
        let layout = bucket.layout();
        let partitions = partition_dirs(bucket).await?;
        if let Some(last) = record_era(bucket, &partitions).await? {
            bucket.keep(&last.dir(layout)).await?;
        }
        for Absent { topic, .. } in self.topics.absent(bucket).await? {
            bucket.keep(&layout.topic(topic.0)).await?;
        }

        let image = self.writer.latest();
        let own = partitions.iter().filter(|(topic, _)| image.topic_by_id(*topic).is_some());
        let unlisted = Vec::from_iter(own.map(|(_, dir)| Layout::unlisted(dir)));
        for dirs in unlisted.chunks(REQUESTS_MAX) {
            try_join_all(dirs.iter().map(|dir| bucket.keep(dir))).await?;
        }
        Ok(())
    }

    /// Ends the era of the nodes that a recovery has given up. Also marks the topics that this history
    /// has deleted, and that the newest manifest still has: they may have records that it never saw.
    pub async fn succeed_lost_nodes(&self, bucket: &Bucket) -> Result<(), CustodyError> {
        if let Some(last) = record_era(bucket, &partition_dirs(bucket).await?).await? {
            bucket.create_dir(&last.recovery_marker(bucket.layout())).await?;
        }

        let manifest = newest_manifest(bucket).await?;
        for Absent { topic, is_deleted, .. } in self.topics.absent(bucket).await? {
            if is_deleted && manifest.catalog.topics.iter().any(|it| it.id == topic.0) {
                bucket.keep(&bucket.layout().topic(topic.0)).await?;
            }
        }
        Ok(())
    }

    /// Copies the entries that the next catalog of topics would drop, and whose segments stay, into
    /// their topics' directories. A restore finds them there.
    pub async fn save_entries(&self, bucket: &Bucket) -> Result<(), CustodyError> {
        for topic in self.catalog_entries(bucket, |it| !it.is_deleted || it.is_kept).await? {
            bucket.put(&bucket.layout().saved_topic(topic.id), vec![encode_object(&topic)]).await?;
        }
        Ok(())
    }

    /// What the store's catalog has on the selected topics among those that the metadata lacks.
    async fn catalog_entries(
        &self,
        bucket: &Bucket,
        select: fn(&Absent) -> bool,
    ) -> Result<Vec<CatalogTopic>, CustodyError> {
        let mut absent = self.topics.absent(bucket).await?;
        absent.retain(select);
        if absent.is_empty() {
            return Ok(Vec::new());
        }
        let key = bucket.layout().topic_catalog();
        let decode = |bytes: Bytes| decode_object::<TopicCatalog>(&bytes).ok();
        let catalog = bucket.read_valid(&key, None, decode).await?;
        let mut topics = catalog.map(|it| it.topics).unwrap_or_default();
        topics.retain(|topic| absent.iter().any(|it| it.topic.0 == topic.id));
        Ok(topics)
    }
}

/// The directory of each partition in the store, with its topic.
async fn partition_dirs(bucket: &Bucket) -> Result<Vec<(TopicId, String)>, CustodyError> {
    let layout = bucket.layout();
    let names = bucket.list(&layout.topics()).await?;
    let topics = Vec::from_iter(names.iter().filter_map(|it| Layout::parse_topic(it)));

    let mut partitions = Vec::new();
    for topics in topics.chunks(REQUESTS_MAX) {
        let dirs = Vec::from_iter(topics.iter().map(|id| layout.topic(*id)));
        let listings = try_join_all(dirs.iter().map(|dir| bucket.list(dir))).await?;
        for (id, names) in topics.iter().zip(listings) {
            for index in names.iter().filter_map(|name| name.parse::<i32>().ok()) {
                partitions.push((TopicId(*id), layout.partition(*id, index)));
            }
        }
    }
    Ok(partitions)
}

/// Writes the inventories of the era that ends now. Returns its last manifest, for the caller to mark.
async fn record_era(
    bucket: &Bucket,
    partitions: &[(TopicId, String)],
) -> Result<Option<ManifestName>, CustodyError> {
    let listing = stored_manifests::list(bucket).await?;
    let Some(&last) = listing.names().last() else { return Ok(None) };
    // After the marker, the next history may have changed the directories.
    if listing.fork_after(last).is_none() {
        for partitions in partitions.chunks(REQUESTS_MAX) {
            let dirs = partitions.iter().map(|(_, dir)| dir);
            try_join_all(dirs.map(|dir| record_inventory(bucket, dir, Some(last.sequence))))
                .await?;
        }
    }
    Ok(Some(last))
}
