//! A shard's requests to the object store. Failures and delays are counted and logged here, so
//! callers only have to retry.
//!
//! A store without the cluster's identity object is unmounted, emptied or another one. It counts
//! as failing: what is written there would be gone once the real store is back.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use context::LogRateLimiter;
use remote_log::{Layout, ObjectStore, Response, StoreError};
use runtime::time::{Instant, timeout};

use crate::shard::ReplicaShard;

/// A request that takes longer is reported while it is still running.
const SLOW_AFTER: Duration = Duration::from_secs(5);
/// Minimum interval between two log lines of one kind on a shard.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The object that marks the cluster's directory. Only its existence matters.
const IDENTITY: &str = "identity";
const NO_STORE: &str = "this node has no object store; set remote.log.storage.system.enable=true \
                        and millrace.remote.url";

/// What a shard has seen of the store.
#[derive(Default)]
pub(super) struct Health {
    /// When the last request ended, if it failed.
    failed_at: Cell<Option<Instant>>,
    /// A failure was logged, and no recovery since.
    is_reported: Cell<bool>,
    failure_log: LogRateLimiter,
    delay_log: LogRateLimiter,
    corruption_log: LogRateLimiter,
}

impl Health {
    /// Whether the last request failed, and no longer ago than `within`.
    pub fn has_just_failed(&self, within: Duration) -> bool {
        self.failed_at.get().is_some_and(|at| at.elapsed() < within)
    }
}

/// The cluster's directory in the object store.
#[derive(Clone)]
pub struct Bucket {
    shard: Rc<ReplicaShard>,
    directory: Arc<str>,
}

impl Bucket {
    pub(super) fn new(shard: Rc<ReplicaShard>, directory: Arc<str>) -> Bucket {
        Bucket { shard, directory }
    }

    /// The keys of the cluster's objects.
    pub fn layout(&self) -> Layout<'_> {
        Layout(&self.directory)
    }

    /// Writes the identity object. Only for a directory that the metadata does not name yet.
    pub async fn claim(&self) -> Result<(), StoreError> {
        let (key, text) = (self.identity_key(), Bytes::from(format!("{}\n", self.directory)));
        self.request("write", &key, |store| store.put(&key, vec![text])).await
    }

    fn identity_key(&self) -> String {
        format!("{}/{IDENTITY}", self.directory)
    }

    /// Fails unless the store has the identity object. A success does not count as a recovery,
    /// because the store may still reject writes.
    pub(super) async fn verify_identity(&self) -> Result<(), StoreError> {
        let key = self.identity_key();
        let error = match self.send("verify", &key, |store| store.get(&key, None)).await {
            Ok(_) => return Ok(()),
            Err(StoreError::NotFound) => StoreError::Failed(format!(
                "the store lacks {key}, so it is unmounted, emptied or not this cluster's; bring \
                 it back, or create that object to continue without the uploaded records"
            )),
            Err(error) => error,
        };
        self.observe("verify", &key, Err(error))
    }

    /// Writes an object.
    pub async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), StoreError> {
        self.verify_identity().await?;
        self.request("write", key, |store| store.put(key, chunks)).await
    }

    /// The names in a directory.
    pub async fn list(&self, dir: &str) -> Result<Vec<String>, StoreError> {
        self.verify_identity().await?;
        self.request("list", dir, |store| store.list(dir)).await
    }

    /// Deletes a directory with everything in it.
    pub async fn delete_dir(&self, dir: &str) -> Result<(), StoreError> {
        self.request("delete", dir, |store| store.delete_dir(dir)).await
    }

    pub(super) async fn get(&self, key: &str, at: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        let outcome = self.send("read", key, |store| store.get(key, at)).await;
        if matches!(outcome, Err(StoreError::NotFound)) {
            self.verify_identity().await?;
        }
        let bytes = self.observe("read", key, outcome)?;
        self.shard.metrics.remote_read_bytes.add(bytes.len() as u64);
        Ok(bytes)
    }

    /// Reports an object of a committed segment that cannot be used.
    pub(super) fn report_unreadable(
        &self,
        partition: &str,
        key: &str,
        error: &dyn std::error::Error,
    ) {
        self.shard.metrics.remote_corrupt_objects.add(1);
        if self.shard.tiering.health.corruption_log.is_due(LOG_INTERVAL) {
            tracing::error!(
                partition, key, %error,
                "a remote segment is corrupt or missing; restore the object or delete its records"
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
        let (health, metrics) = (&self.shard.tiering.health, &self.shard.metrics);
        let Some(store) = self.shard.node.remote_store.get() else {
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
        let (health, metrics) = (&self.shard.tiering.health, &self.shard.metrics);
        let error = outcome.as_ref().err();
        let error = error.filter(|error| **error != StoreError::NotFound || operation != "read");
        health.failed_at.set(error.map(|_| Instant::now()));
        metrics.remote_store_failing.set(u64::from(error.is_some()));
        match error {
            Some(error) => {
                metrics.remote_request_errors.add(1);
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
