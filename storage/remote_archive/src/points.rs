//! Checks the restore points of a bucket, by the rule of [`remote_log::check_points`].

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use remote_log::{
    CheckedPoint, Holdings, Layout, Manifest, ManifestName, PointStore, check_points,
    read_until_valid,
};

use crate::manifests::Manifests;
use crate::objects::{ArchiveError, block_on};

impl Manifests {
    /// The readable restore points, oldest first. Lists every uploaded partition.
    pub fn points(&self) -> Result<Vec<CheckedPoint>, ArchiveError> {
        let layout = Layout(&self.directory);
        block_on(check_points(&Reads(self), layout, &self.listing, &self.all_names()))
    }
}

pub(crate) struct Reads<'a>(pub &'a Manifests);

impl PointStore for Reads<'_> {
    type Error = ArchiveError;

    async fn manifest(&self, name: ManifestName) -> Result<Option<Arc<Manifest>>, ArchiveError> {
        let decode = |bytes: Bytes| Manifest::decode(&bytes).ok().map(Arc::new);
        self.read(&name.key(Layout(&self.0.directory)), None, decode).await
    }

    async fn holdings(&self, dir: String) -> Result<Holdings, ArchiveError> {
        match self.0.store.list_objects(&dir).await {
            Ok(objects) => Ok(Holdings::parse(dir, &objects)),
            Err(source) => Err(ArchiveError::Store { key: dir, source }),
        }
    }

    async fn read<T>(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        decode: impl Fn(Bytes) -> Option<T>,
    ) -> Result<Option<T>, ArchiveError> {
        let read = || self.0.store.get(key, range.clone());
        let decoded = read_until_valid(key, read, decode).await;
        decoded.map_err(|source| ArchiveError::Store { key: key.to_owned(), source })
    }
}
