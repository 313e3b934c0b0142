//! Checks the restore points of a bucket, by the rule of [`remote_log::check_points`].

use std::sync::Arc;

use bytes::Bytes;
use remote_log::{
    BackupNote, CheckedPoint, Holdings, Layout, Manifest, ManifestName, PointStore, SegmentName,
    StoreError, check_points, decode_object,
};

use crate::manifests::Manifests;
use crate::objects::{ArchiveError, block_on};

impl Manifests {
    /// The readable restore points, oldest first. Lists every uploaded partition.
    pub fn points(&self) -> Result<Vec<CheckedPoint>, ArchiveError> {
        block_on(check_points(&Reads(self), Layout(&self.directory), &self.names))
    }
}

struct Reads<'a>(&'a Manifests);

impl Reads<'_> {
    async fn get(&self, key: &str) -> Result<Option<Bytes>, ArchiveError> {
        match self.0.store.get(key, None).await {
            Err(StoreError::NotFound) => Ok(None),
            Err(source) => Err(ArchiveError::Store { key: key.to_owned(), source }),
            Ok(bytes) => Ok(Some(bytes)),
        }
    }
}

impl PointStore for Reads<'_> {
    type Error = ArchiveError;

    async fn manifest(&self, name: ManifestName) -> Result<Option<Arc<Manifest>>, ArchiveError> {
        let bytes = self.get(&name.key(Layout(&self.0.directory))).await?;
        Ok(bytes.and_then(|it| decode_object(&it).ok()).map(Arc::new))
    }

    async fn holdings(&self, dir: String) -> Result<Holdings, ArchiveError> {
        match self.0.store.list_objects(&dir).await {
            Ok(objects) => Ok(Holdings::parse(dir, &objects)),
            Err(source) => Err(ArchiveError::Store { key: dir, source }),
        }
    }

    async fn note(
        &self,
        key: &str,
        segment: SegmentName,
    ) -> Result<Option<BackupNote>, ArchiveError> {
        Ok(self.get(key).await?.and_then(|it| BackupNote::decode(&it, segment).ok()))
    }
}
