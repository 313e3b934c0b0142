//! Reads the groups that a recovery has lost from the last restore point before it.
//!
//! Lives on: the metadata shard. Any shard may call it.

use std::rc::Rc;
use std::sync::Arc;

use context::Sharded;
use metadata::{Image, METADATA_SHARD};
use remote_log::{CatalogGroup, Manifest, ManifestName, StoreError};

use super::error::CustodyError;
use super::stored_manifests::{list, read};
use super::writer::CatalogWriter;
use crate::bucket::Bucket;

/// The groups of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct StoredGroups {
    /// The partition.
    pub index: i32,
    /// The time of the restore point; `None` if the store has no valid one that is early enough.
    pub point_ms: Option<i64>,
    /// A group may have several entries.
    pub groups: Vec<CatalogGroup>,
}

/// Reads each of the `wanted` partitions from the last restore point up to its time.
///
/// # Errors
/// [`CustodyError`]; a retry is safe.
pub async fn stored_groups(
    shard: &Rc<CatalogWriter>,
    mut wanted: Vec<(i32, i64)>,
) -> Result<Vec<StoredGroups>, CustodyError> {
    // The partitions of one recovery share their time, and one reading of its point.
    wanted.sort_by_key(|(_, until_ms)| *until_ms);
    let read_all = |there: Rc<CatalogWriter>| async move {
        let bucket = there.bucket().ok_or(CustodyError::Unused)?;
        let (listing, mut all) = (list(&bucket).await?, Vec::new());
        for partitions in wanted.chunk_by(|one, other| one.1 == other.1) {
            let point = last_point(&bucket, listing.names(), partitions[0].1).await?;
            all.extend(partitions.iter().map(|&(index, _)| {
                let groups = point.as_ref().and_then(|(_, it)| it.groups.get(&index).cloned());
                let point_ms = point.as_ref().map(|(time_ms, _)| *time_ms);
                StoredGroups { index, point_ms, groups: groups.unwrap_or_default() }
            }));
        }
        Ok(all)
    };
    shard.on(METADATA_SHARD, read_all).await
}

/// The restore points that a pending restore would read. They must not be thinned out.
pub(super) fn needed_points(image: &Image, names: &[ManifestName]) -> Vec<ManifestName> {
    let last = |(_, until_ms)| names.iter().rfind(|name| name.time_ms <= until_ms).copied();
    image.unclean.lost_offsets.partitions().filter_map(last).collect()
}

/// An earlier point stands in for a corrupt one: groups then repeat more, and still skip nothing.
async fn last_point(
    bucket: &Bucket,
    names: &[ManifestName],
    until_ms: i64,
) -> Result<Option<(i64, Arc<Manifest>)>, StoreError> {
    for &name in names.iter().rev().filter(|name| name.time_ms <= until_ms) {
        if let Some(manifest) = read(bucket, name).await? {
            return Ok(Some((name.time_ms, manifest)));
        }
    }
    Ok(None)
}
