//! Reads the manifests in the cluster's directory.
//!
//! Lives on: any shard. A manifest never changes, so the newest one is cached by its name.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use remote_log::{
    CorruptObject, GroupCatalog, Holdings, Manifest, ManifestListing, ManifestName, OffsetCatalog,
    PointStore, StoreError, decode_object,
};
use runtime::task::{compute, yield_if_needed};
use runtime::time::Instant;

use crate::bucket::Bucket;

/// The cached manifest is read again after this long, which finds corruption.
const CACHE_LIFETIME: Duration = Duration::from_secs(600);
/// Catalogs that are read at a time.
const READS_MAX: usize = 32;

/// The newest readable manifest, or else what the catalogs of an earlier format version have.
pub(super) struct Newest {
    pub listing: ManifestListing,
    pub name: Option<ManifestName>,
    pub manifest: Arc<Manifest>,
}

#[derive(Default)]
pub(super) struct StoredManifests {
    cached: RefCell<Option<(ManifestName, Arc<Manifest>, Instant)>>,
}

impl StoredManifests {
    pub async fn newest(&self, bucket: &Bucket) -> Result<Newest, StoreError> {
        let listing = list(bucket).await?;
        for &name in listing.names().iter().rev() {
            if self.cached(name).is_none()
                && let Some(manifest) = read(bucket, name).await?
            {
                self.remember(name, manifest);
            }
            if let Some(manifest) = self.cached(name) {
                return Ok(Newest { listing, name: Some(name), manifest });
            }
        }
        let mut manifest = Manifest::from_catalogs(offset_catalogs(bucket).await?);
        let dir = bucket.layout().group_catalogs();
        for (name, catalog) in read_all(bucket, &dir, decode_object::<GroupCatalog>).await? {
            manifest.groups.extend(name.parse::<i32>().map(|index| (index, catalog.groups)));
        }
        Ok(Newest { listing, name: None, manifest: Arc::new(manifest) })
    }

    fn cached(&self, name: ManifestName) -> Option<Arc<Manifest>> {
        let (cached, manifest, at) = self.cached.borrow().clone()?;
        (cached == name && at.elapsed() < CACHE_LIFETIME).then_some(manifest)
    }

    pub fn remember(&self, name: ManifestName, manifest: Arc<Manifest>) {
        self.cached.replace(Some((name, manifest, Instant::now())));
    }

    pub fn forget(&self) {
        self.cached.take();
    }
}

pub(crate) async fn read(
    bucket: &Bucket,
    name: ManifestName,
) -> Result<Option<Arc<Manifest>>, StoreError> {
    // The shard checks only the frame; the body may be large.
    let check = |bytes: Bytes| decode_object::<()>(&bytes).is_ok().then_some(bytes);
    let bytes = bucket.read_valid(&name.key(bucket.layout()), None, check).await?;
    Ok(compute(move || Manifest::decode(&bytes?).ok().map(Arc::new)).await)
}

/// The reads of a check of restore points.
pub(super) struct PointReads<'a> {
    pub bucket: &'a Bucket,
    pub newest: &'a Newest,
}

impl PointStore for PointReads<'_> {
    type Error = StoreError;

    async fn manifest(&self, name: ManifestName) -> Result<Option<Arc<Manifest>>, StoreError> {
        match self.newest.name == Some(name) {
            true => Ok(Some(self.newest.manifest.clone())),
            false => read(self.bucket, name).await,
        }
    }

    async fn pause(&self) {
        yield_if_needed().await;
    }

    async fn holdings(&self, dir: String) -> Result<Holdings, StoreError> {
        let objects = self.bucket.list_objects(&dir).await?;
        Ok(compute(move || Holdings::parse(dir, &objects)).await)
    }

    async fn read<T>(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        decode: impl Fn(Bytes) -> Option<T>,
    ) -> Result<Option<T>, StoreError> {
        self.bucket.read_valid(key, range, decode).await
    }
}

/// The last that the cluster has written about its partitions, in any format version.
pub(crate) async fn newest_manifest(bucket: &Bucket) -> Result<Manifest, StoreError> {
    let newest = StoredManifests::default().newest(bucket).await?;
    Ok(Arc::unwrap_or_clone(newest.manifest))
}

pub(crate) async fn list(bucket: &Bucket) -> Result<ManifestListing, StoreError> {
    Ok(ManifestListing::parse(&bucket.list_objects(&bucket.layout().manifests()).await?))
}

async fn offset_catalogs(bucket: &Bucket) -> Result<Vec<(OffsetCatalog, Vec<i64>)>, StoreError> {
    let all = read_all(bucket, &bucket.layout().offset_catalogs(), OffsetCatalog::decode).await?;
    Ok(all.into_iter().map(|(_, catalog)| catalog).collect())
}

/// The valid objects of a directory, with their names.
async fn read_all<T>(
    bucket: &Bucket,
    dir: &str,
    decode: fn(&[u8]) -> Result<T, CorruptObject>,
) -> Result<Vec<(String, T)>, StoreError> {
    let mut all = Vec::new();
    for names in bucket.list(dir).await?.chunks(READS_MAX) {
        let reads = names.iter().map(|name| async move {
            let named = |bytes: Bytes| Some((name.clone(), decode(&bytes).ok()?));
            bucket.read_valid(&format!("{dir}/{name}"), None, named).await
        });
        all.extend(try_join_all(reads).await?.into_iter().flatten());
    }
    Ok(all)
}
