//! A shard's requests to the object store. Failures and delays are counted and logged here, so
//! callers only have to retry.
//!
//! A store without the cluster's identity object is unmounted, emptied or another one. It counts
//! as failing: what is written there would be gone once the real store is back.
//!
//! Segments and catalogs are written and deleted only while this history of the cluster owns the
//! directory (`metadata::Standing`). Reading is always allowed.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use futures_util::future::join_all;
use metadata::{Claim, Standing};
use remote_log::{Block, Layout, ObjectStore, Response, SegmentIndex, SegmentName, StoreError};
use runtime::Mutant;
use runtime::time::{Instant, timeout};

use crate::store::Store;

/// A request that takes longer is reported while it is still running.
const SLOW_AFTER: Duration = Duration::from_secs(5);
/// Minimum interval between two log lines of one kind on a shard.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How long a confirmation of ownership permits writes. A deletion always needs a new one.
const CONFIRMATION_LIFETIME: Duration = Duration::from_secs(1);
/// Directories that are deleted at a time.
const DELETIONS_MAX: usize = 8;
/// The operation of requests that only check the directory.
const VERIFY: &str = "verify";
const NO_STORE: &str = "this node has no object store; set remote.log.storage.system.enable=true \
                        and millrace.remote.url";

/// The cluster's directory in the object store.
#[derive(Clone)]
pub(crate) struct Bucket {
    store: Rc<Store>,
    directory: Arc<str>,
}

impl Bucket {
    pub fn new(store: Rc<Store>, directory: Arc<str>) -> Bucket {
        Bucket { store, directory }
    }

    /// The keys of the cluster's objects.
    pub fn layout(&self) -> Layout<'_> {
        Layout(&self.directory)
    }

    /// See [`ObjectStore::guards_objects`].
    pub fn guards_objects(&self) -> bool {
        self.store.client.as_ref().is_some_and(|store| store.guards_objects())
    }

    /// Writes the identity object: in a directory that the metadata does not name yet, or at an
    /// operator's request.
    pub async fn write_identity(&self) -> Result<(), StoreError> {
        let (key, text) = (self.layout().identity(), Bytes::from(format!("{}\n", self.directory)));
        self.request("write", &key, |store| store.put(&key, vec![text])).await
    }

    /// Deletes a directory that has only its identity object, because another one was named.
    pub async fn abandon(&self) -> Result<(), StoreError> {
        self.delete_dir(&self.directory).await
    }

    /// Whether the store has the identity object. Its absence is reported as a failure.
    pub async fn has_identity(&self) -> Result<bool, StoreError> {
        let key = self.layout().identity();
        match self.send(VERIFY, &key, |store| store.get(&key, None)).await {
            Ok(_) => Ok(true),
            Err(StoreError::NotFound) => {
                self.observe(VERIFY, &key, Err(self.identity_error())).or(Ok(false))
            }
            Err(error) => self.observe(VERIFY, &key, Err(error)),
        }
    }

    /// What it means that the identity object is missing.
    pub fn identity_error(&self) -> StoreError {
        StoreError::Failed(format!(
            "the store lacks {}, so it is unmounted, emptied or not this cluster's; bring it back \
             on this host; only if all nodes have lost it, run `millrace store confirm` to continue \
             with the records that are still local",
            self.layout().identity()
        ))
    }

    pub async fn verify_identity(&self) -> Result<(), StoreError> {
        if self.has_identity().await? { Ok(()) } else { Err(self.identity_error()) }
    }

    /// The entries of [`Layout::owners`]. A success does not
    /// end the failure of another request, because the store may still reject writes.
    pub async fn owners(&self) -> Result<Vec<String>, StoreError> {
        let dir = self.layout().owners();
        match self.send(VERIFY, &dir, |store| store.list(&dir)).await {
            Ok(names) if !self.store.health.only_checks_failed.get() => Ok(names),
            outcome => self.observe(VERIFY, &dir, outcome),
        }
    }

    /// Adds an entry to [`Layout::owners`].
    pub async fn add_owner(&self, name: &str) -> Result<(), StoreError> {
        self.create_dir(&format!("{}/{name}", self.layout().owners())).await
    }

    /// Removes an entry from [`Layout::owners`].
    pub async fn remove_owner(&self, name: &str) -> Result<(), StoreError> {
        self.delete_dir(&format!("{}/{name}", self.layout().owners())).await
    }

    /// Fails unless this history owns the directory now. A node that lags behind the metadata log
    /// fails too, so a conflict is reported elsewhere.
    pub async fn confirm(&self) -> Result<(), StoreError> {
        let (health, began) = (&self.store.health, Instant::now());
        self.verify_identity().await?;
        let newest = Claim::newest(&self.owners().await?);
        let standing = Standing::of(self.store.images.current().remote_ownership.as_ref(), &newest);
        let is_owner = standing.permits_changes() || Mutant::OwnerNotChecked.is_on();
        let is_confirmed = is_owner && !health.is_on_probation.get();
        health.confirmed_at.set(is_confirmed.then_some(began));
        match is_confirmed {
            true => Ok(()),
            false => Err(StoreError::Failed(format!(
                "this cluster is not confirmed as the owner of {}; see `millrace cluster health`",
                self.directory
            ))),
        }
    }

    /// Writes an object.
    pub async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), StoreError> {
        match self.store.health.confirmed_at.get() {
            Some(at) if at.elapsed() < CONFIRMATION_LIFETIME => self.verify_identity().await?,
            _ => self.confirm().await?,
        }
        self.request("write", key, |store| store.put(key, chunks)).await
    }

    /// The names in a directory.
    pub async fn list(&self, dir: &str) -> Result<Vec<String>, StoreError> {
        self.verify_identity().await?;
        self.request("list", dir, |store| store.list(dir)).await
    }

    /// See [`ObjectStore::list_objects`].
    pub async fn list_objects(&self, dir: &str) -> Result<Vec<(String, u64)>, StoreError> {
        self.verify_identity().await?;
        self.request("list", dir, |store| store.list_objects(dir)).await
    }

    /// Whether obsolete records still have to stay. This node may be a clone whose original needs
    /// them, and has been too slow to contest its claim.
    pub fn defers_deletions(&self) -> bool {
        self.store.health.deletes_from.get().is_some_and(|from| Instant::now() < from)
    }

    /// Deletes directories with everything in them.
    pub async fn delete_dirs(&self, dirs: &[String]) -> Result<(), StoreError> {
        for dirs in dirs.chunks(DELETIONS_MAX) {
            self.confirm().await?;
            let deleted = join_all(dirs.iter().map(|dir| self.delete_dir(dir))).await;
            deleted.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    /// Marks the directory of a segment or topic as one that only an operator may delete.
    pub async fn keep(&self, dir: &str) -> Result<(), StoreError> {
        self.create_dir(&Layout::marker(dir)).await
    }

    /// Deletes a directory, and then its marker.
    pub async fn delete_kept(&self, dir: &str) -> Result<(), StoreError> {
        self.confirm().await?;
        self.delete_dir(dir).await?;
        self.delete_dir(&Layout::marker(dir)).await
    }

    /// Writes an object that harms no owner of the directory, which may be another history.
    pub async fn put_unconfirmed(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.verify_identity().await?;
        self.request("write", key, |store| store.put(key, vec![bytes])).await
    }

    /// Makes a directory exist, likewise.
    pub async fn create_dir(&self, dir: &str) -> Result<(), StoreError> {
        self.put_unconfirmed(&Layout::placeholder(dir), Bytes::new()).await
    }

    async fn delete_dir(&self, dir: &str) -> Result<(), StoreError> {
        self.request("delete", dir, |store| store.delete_dir(dir)).await
    }

    /// Reads and decodes an object or a range of it; `None` if it is missing or corrupt.
    pub async fn read_valid<T>(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        decode: impl Fn(Bytes) -> Option<T>,
    ) -> Result<Option<T>, StoreError> {
        remote_log::read_until_valid(key, || self.get(key, range.clone()), decode).await
    }

    /// [`Bucket::read_valid`] for the index of a segment in a partition's `dir`.
    pub async fn read_index(
        &self,
        dir: &str,
        name: SegmentName,
    ) -> Result<Option<SegmentIndex>, StoreError> {
        let decode = |bytes: Bytes| SegmentIndex::decode(&bytes, name).ok();
        self.read_valid(&name.index_key(dir), None, decode).await
    }

    /// [`Bucket::read_valid`] for a block of that segment.
    pub async fn read_block(
        &self,
        dir: &str,
        name: SegmentName,
        block: Block,
    ) -> Result<Option<Bytes>, StoreError> {
        let verify = |bytes: Bytes| block.verify(&bytes).is_ok().then_some(bytes);
        self.read_valid(&name.part_key(dir, block.part), Some(block.range()), verify).await
    }

    pub async fn get(&self, key: &str, at: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        let outcome = self.send("read", key, |store| store.get(key, at)).await;
        if matches!(outcome, Err(StoreError::NotFound)) {
            self.verify_identity().await?;
        }
        let bytes = self.observe("read", key, outcome)?;
        self.store.shard.metrics.remote_read_bytes.add(bytes.len() as u64);
        Ok(bytes)
    }

    /// Reports an object of a committed segment that cannot be used.
    pub fn report_unreadable(&self, partition: &str, key: &str, error: &dyn std::error::Error) {
        self.store.shard.metrics.remote_corrupt_objects.add(1);
        if self.store.health.corruption_log.is_due(LOG_INTERVAL) {
            tracing::error!(
                partition, key, %error,
                "a remote segment is corrupt or missing; restore the object, or move consumers \
                 past it with `millrace group seek`"
            );
        }
    }

    async fn request<T>(
        &self,
        operation: &'static str,
        key: &str,
        start: impl FnOnce(&dyn ObjectStore) -> Response<T>,
    ) -> Result<T, StoreError> {
        let outcome = self.send(operation, key, start).await;
        self.observe(operation, key, outcome)
    }

    async fn send<T>(
        &self,
        operation: &'static str,
        key: &str,
        start: impl FnOnce(&dyn ObjectStore) -> Response<T>,
    ) -> Result<T, StoreError> {
        let (health, metrics) = (&self.store.health, &self.store.shard.metrics);
        let Some(store) = self.store.client.as_ref() else {
            return Err(StoreError::Failed(NO_STORE.to_owned()));
        };
        let mut response = start(&**store);
        metrics.remote_requests.add(1);
        match timeout(SLOW_AFTER, &mut response).await {
            Ok(outcome) => outcome,
            Err(_) => {
                metrics.remote_slow_requests.add(1);
                if health.delay_log.is_due(LOG_INTERVAL) {
                    tracing::warn!(
                        operation, key, waited = ?SLOW_AFTER,
                        "the object store is slow or unreachable; uploads and cold reads are delayed"
                    );
                }
                response.await
            }
        }
    }

    fn observe<T>(
        &self,
        operation: &'static str,
        key: &str,
        outcome: Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let (health, metrics) = (&self.store.health, &self.store.shard.metrics);
        let error = outcome.as_ref().err();
        let error = error.filter(|error| **error != StoreError::NotFound || operation != "read");
        let had_failed = health.failed_at.replace(error.map(|_| Instant::now())).is_some();
        let is_check = error.is_some() && operation == VERIFY;
        health.only_checks_failed.update(|only| is_check && (only || !had_failed));
        metrics.remote_store_failing.set(u64::from(error.is_some()));
        match error {
            Some(error) => {
                metrics.remote_request_errors.add(1);
                health.last_error.replace(Some((Instant::now(), error.to_string())));
                if health.failure_log.is_due(LOG_INTERVAL) {
                    health.is_reported.set(true);
                    tracing::warn!(
                        operation, key, %error,
                        "a request to the object store failed; uploads and cold reads are delayed"
                    );
                }
            }
            None if health.is_reported.take() => tracing::info!("the object store responds again"),
            None => {}
        }
        outcome
    }
}
