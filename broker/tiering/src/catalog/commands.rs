//! The operator's commands for the object store (`millrace store`). Any shard may call them.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::join_all;
use metadata::METADATA_SHARD;
use remote_log::{CheckedPoint, ManifestName, StoreError, check_topics};
use runtime::time::timeout;

use super::error::CustodyError;
use super::manifest_writer::ManifestDemand;
use super::settings::SecretsState;
use super::writer::CatalogWriter;
use crate::deletion::end_deletion;
use crate::purge::uploads_deleted_topic;

/// How long a description waits for the store.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Accepts the store in its present state. With `force`, the cluster also takes its directory from
/// another history.
///
/// # Errors
/// [`CustodyError`]; a retry is safe.
pub async fn confirm_store(shard: &Rc<CatalogWriter>, force: bool) -> Result<(), CustodyError> {
    let confirm = move |there: Rc<CatalogWriter>| async move {
        there.custody.confirm(&there.bucket().ok_or(CustodyError::Unused)?, force).await
    };
    shard.on(METADATA_SHARD, confirm).await
}

/// Writes the catalogs of this node's partitions and groups now or, `as_steward`, those of the topics
/// and settings, and a manifest.
///
/// # Errors
/// [`CustodyError`]; a retry is safe.
pub async fn write_catalogs(
    shard: &Rc<CatalogWriter>,
    as_steward: Option<ManifestDemand>,
) -> Result<(), CustodyError> {
    let write = move |there: Rc<CatalogWriter>| async move { there.write_now(as_steward).await };
    let shards = shard.shards().filter(|to| as_steward.is_none() || *to == METADATA_SHARD);
    join_all(shards.map(|to| shard.on(to, write))).await.into_iter().collect()
}

/// What the manifests in the store offer to a restore.
#[derive(Debug, Default)]
pub struct StoredPoints {
    /// The points that were not compared with the uploads, oldest first.
    pub unchecked: Vec<ManifestName>,
    /// The later ones.
    pub checked: Vec<CheckedPoint>,
    /// The name of each deleted topic that has uploads, the time of its deletion, and what that lost.
    pub deleted: Vec<(String, i64, Option<String>)>,
    /// How long those uploads stay.
    pub retention_ms: i64,
}

/// Reads the restore points from the store. Those from `since_ms` on are compared with a listing of
/// `topics`, or of all if that is empty.
///
/// # Errors
/// [`CustodyError`]; a retry is safe.
pub async fn restore_points(
    shard: &Rc<CatalogWriter>,
    since_ms: i64,
    topics: BTreeSet<String>,
) -> Result<StoredPoints, CustodyError> {
    let read = move |there: Rc<CatalogWriter>| async move {
        if there.writer.latest().remote_directory.is_none() {
            return Ok(StoredPoints::default());
        }
        let (selected, bucket) = (topics, there.bucket().ok_or(CustodyError::Unused)?);
        let topics = &there.topics;
        let newest = timeout(READ_TIMEOUT, topics.manifests.newest(&bucket)).await;
        let newest = newest.map_err(|_| StoreError::Failed("a read timed out".to_owned()))??;
        let deleted = topics.restorable(&bucket).await?.into_values();
        let losses = super::contents::deletion_losses(&there.writer.latest());
        let names = newest.listing.all();
        let (unchecked, names) =
            names.split_at(names.iter().take_while(|it| it.time_ms < since_ms).count());
        let (unchecked, mut checked) = (unchecked.to_vec(), Vec::new());
        if !names.is_empty() {
            // A check takes memory for each partition of each point.
            let _lock = there.one_check.acquire(1).await;
            let reads = super::stored_manifests::PointReads { bucket: &bucket, newest: &newest };
            checked =
                check_topics(&reads, bucket.layout(), &newest.listing, names, &selected).await?;
        }
        Ok(StoredPoints {
            checked,
            unchecked,
            deleted: deleted
                .map(|it| (it.topic.name, it.deleted_ms, losses.get(&it.topic.id).cloned()))
                .collect(),
            retention_ms: topics.retention_ms(),
        })
    };
    shard.on(METADATA_SHARD, read).await
}

/// Makes sure that this node writes no more records of a deleted topic of this name. The steward ends a
/// deletion that is still uploading.
///
/// # Errors
/// [`CustodyError::Purging`] until then. [`CustodyError::Remains`] if the store keeps a topic of this
/// name that the cluster does not know.
pub async fn end_uploads_of_deleted(
    shard: &Rc<CatalogWriter>,
    name: String,
) -> Result<(), CustodyError> {
    let end = move |there: Rc<CatalogWriter>| async move {
        if there.steward.is_here() {
            end_deletion(&there.writer, name.clone()).await.or(Err(CustodyError::Metadata))?;
        }
        if !there.steward.catch_up().await {
            return Err(CustodyError::Metadata);
        }
        let image = there.writer.latest();
        let is_deleting = image.topic(&name).is_some_and(|it| !it.is_visible());
        if is_deleting || uploads_deleted_topic(&there, image).await {
            return Err(CustodyError::Purging(
                "a deleted topic is still being uploaded".to_owned(),
            ));
        }

        let Some(bucket) = there.bucket().filter(|_| there.steward.is_here()) else {
            return Ok(());
        };
        match there.topics.unknown_named(&bucket, &name).await? {
            None => Ok(()),
            Some(id) => Err(CustodyError::Remains(format!(
                "the store keeps a topic {name} that this cluster does not know; restore the unknown \
                 records that you need before you clean the store, and list them with `millrace store \
                 clean --topic {:032x} --dry-run`",
                u128::from_be_bytes(id.0)
            ))),
        }
    };
    shard.on(METADATA_SHARD, end).await
}

/// Deletes the uploads of the deleted topics of this name, if this node is the steward. That includes
/// one that is still being uploaded.
///
/// # Errors
/// [`CustodyError`]; a retry is safe.
pub async fn purge_deleted_topic(
    shard: &Rc<CatalogWriter>,
    name: String,
) -> Result<(), CustodyError> {
    let purge = move |there: Rc<CatalogWriter>| async move {
        if !(there.steward.is_here() && there.steward.catch_up().await) {
            return Err(CustodyError::NotSteward);
        }
        end_deletion(&there.writer, name.clone()).await.or(Err(CustodyError::Metadata))?;
        let bucket = there.bucket().ok_or(CustodyError::Unused)?;
        there.topics.purge(&bucket, &name).await?;
        // The store may still be full. The next round then drops the topic from the manifest.
        let _ = there.write_manifest(&bucket, ManifestDemand::Available).await;
        Ok(())
    };
    shard.on(METADATA_SHARD, purge).await
}

/// What the store has of the cluster's secrets; `None` if this node cannot read it now.
pub async fn stored_secrets(shard: &Rc<CatalogWriter>) -> Option<SecretsState> {
    let read = |there: Rc<CatalogWriter>| async move {
        let image = there.writer.latest();
        let Some(bucket) = there.bucket() else {
            return image.remote_directory.is_none().then_some(SecretsState::Absent);
        };
        timeout(READ_TIMEOUT, there.settings.stored_secrets(&bucket, &image)).await.ok()?.ok()
    };
    shard.on(METADATA_SHARD, read).await
}

/// The directories of the segments and topics that this node reports as unknown.
pub async fn unknown_objects(shard: &Rc<CatalogWriter>) -> Vec<String> {
    let list = |there: Rc<CatalogWriter>| async move {
        let topics = there.bucket().map(|it| there.topics.unknown(&it)).unwrap_or_default();
        let segments = there.collector.unknown_segments();
        Vec::from_iter(topics.into_iter().map(|(_, dir)| dir).chain(segments))
    };
    join_all(shard.shards().map(|to| shard.on(to, list))).await.concat()
}

/// Deletes those of [`unknown_objects`] that are in `dirs`.
///
/// # Errors
/// [`CustodyError`]; some may have been deleted.
pub async fn remove_unknown_objects(
    shard: &Rc<CatalogWriter>,
    dirs: BTreeSet<String>,
) -> Result<(), CustodyError> {
    let remove = move |there: Rc<CatalogWriter>| async move {
        let bucket = there.bucket().ok_or(CustodyError::Unused)?;
        let mut topics = there.topics.unknown(&bucket);
        topics.retain(|(_, dir)| dirs.contains(dir));
        // A node that is cut off would take a new topic for an unknown one.
        if !topics.is_empty() && !there.steward.catch_up().await {
            return Err(CustodyError::Metadata);
        }
        for (topic, _) in topics {
            there.topics.remove(&bucket, topic).await?;
        }
        Ok(there.collector.remove_unknown(&dirs).await?)
    };
    join_all(shard.shards().map(|to| shard.on(to, remove.clone()))).await.into_iter().collect()
}
