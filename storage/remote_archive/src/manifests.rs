//! The manifests of one cluster.

use std::borrow::Cow;
use std::sync::Arc;

use remote_log::{
    Layout, Manifest, ManifestListing, ManifestName, ObjectStore, StoreError, decode_object,
};

use crate::objects::{ArchiveError, decode, wait};

/// The manifests up to the newest readable one. A cluster before format version 12 has none.
pub struct Manifests {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) directory: String,
    /// It also has the manifests from before takeovers.
    pub(crate) listing: ManifestListing,
    /// Those of one history, oldest first.
    pub names: Vec<ManifestName>,
    /// That of the last name.
    pub newest: Option<Manifest>,
    /// Why a newer manifest cannot be read.
    pub(crate) loss: Option<ArchiveError>,
}

impl Manifests {
    pub(crate) fn open(
        store: Arc<dyn ObjectStore>,
        directory: &str,
    ) -> Result<Manifests, ArchiveError> {
        let (key, dir) = (Layout(directory).newest_manifest(), Layout(directory).manifests());
        let announced = match decode(&*store, &key, |it| decode_object::<ManifestName>(&it)) {
            Err(error) if error.is_data_loss() => None,
            read => Some(read?),
        };
        let listing = ManifestListing::parse(&wait(&dir, store.list_objects(&dir))?);
        let mut names = listing.names().to_vec();
        names.extend(announced.filter(|it| Some(it) > names.last()));
        let directory = directory.to_owned();
        let mut all = Manifests { store, directory, listing, names, newest: None, loss: None };
        while let (None, Some(&name)) = (&all.newest, all.names.last()) {
            match all.fetch(name) {
                Err(error) if error.is_data_loss() => {
                    all.loss.get_or_insert(error);
                    all.names.pop();
                }
                read => all.newest = Some(read?),
            }
        }
        Ok(all)
    }

    /// Reads the manifest of a restore point from the store.
    pub fn fetch(&self, name: ManifestName) -> Result<Manifest, ArchiveError> {
        let key = name.key(Layout(&self.directory));
        decode(&*self.store, &key, |bytes| Manifest::decode(&bytes))
    }

    /// The restore points of all histories, oldest first.
    pub fn all_names(&self) -> Vec<ManifestName> {
        let is_earlier = |it: &&ManifestName| self.names.first().is_none_or(|first| *it < first);
        self.listing.all().iter().take_while(is_earlier).chain(&self.names).copied().collect()
    }

    /// `None` if a running cluster has deleted the manifest since the listing.
    pub(crate) fn read(
        &self,
        name: ManifestName,
    ) -> Result<Option<Cow<'_, Manifest>>, ArchiveError> {
        if Some(&name) == self.names.last() {
            return Ok(self.newest.as_ref().map(Cow::Borrowed));
        }
        match self.fetch(name) {
            Err(ArchiveError::Store { source: StoreError::NotFound, .. }) => Ok(None),
            read => Ok(Some(Cow::Owned(read?))),
        }
    }
}
