//! A shard's access to the object store, and what it has seen of it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::{Images, LogRateLimiter, Router, ShardContext, Sharded};
use metadata::PartitionId;
use remote_log::ObjectStore;
use runtime::time::Instant;

use crate::bucket::Bucket;

/// The client of a node's object store, which its shards share.
pub type StoreClient = Arc<dyn ObjectStore>;

/// What a shard has seen of the store.
#[derive(Default)]
pub(crate) struct Health {
    /// When the last request ended, if it failed.
    pub failed_at: Cell<Option<Instant>>,
    /// The last error and its time. It outlasts other requests, which a full store still serves.
    pub last_error: RefCell<Option<(Instant, String)>>,
    /// Only checks have failed since the last success, so a successful check is a recovery.
    pub only_checks_failed: Cell<bool>,
    /// When the last successful confirmation of ownership began.
    pub confirmed_at: Cell<Option<Instant>>,
    pub is_on_probation: Cell<bool>,
    /// The end of the delay of deletions after the probation.
    pub deletes_from: Cell<Option<Instant>>,
    /// A failure was logged, and no recovery since.
    pub is_reported: Cell<bool>,
    pub failure_log: LogRateLimiter,
    pub delay_log: LogRateLimiter,
    pub corruption_log: LogRateLimiter,
}

impl Health {
    /// The last error, unless it is older than `within`.
    pub fn recent_error(&self, within: Duration) -> Option<String> {
        let last = self.last_error.borrow();
        last.as_ref().filter(|(at, _)| at.elapsed() < within).map(|(_, error)| error.clone())
    }

    /// Whether the last request failed, and no longer ago than `within`.
    pub fn has_just_failed(&self, within: Duration) -> bool {
        self.failed_at.get().is_some_and(|at| at.elapsed() < within)
    }
}

/// The object store, as one shard uses it.
pub(crate) struct Store {
    pub shard: ShardContext,
    pub images: Images,
    /// `None` if tiered storage is off on this node.
    pub client: Option<StoreClient>,
    pub health: Health,
}

impl Store {
    pub fn new(shard: &ShardContext, images: &Images, client: Option<StoreClient>) -> Rc<Store> {
        let (images, health) = (images.clone(), Health::default());
        shard.router.register(Store { shard: shard.clone(), images, client, health })
    }

    /// The cluster's objects; `None` until the metadata names their directory.
    pub fn bucket(self: &Rc<Self>) -> Option<Bucket> {
        Some(Bucket::new(self.clone(), self.images.current().remote_directory.clone()?))
    }

    /// A directory that the cluster may take; see [`Bucket::write_identity`].
    pub fn candidate_bucket(self: &Rc<Self>, directory: &str) -> Bucket {
        Bucket::new(self.clone(), directory.into())
    }

    /// The bucket, and the partition's directory in it.
    pub fn locate(self: &Rc<Self>, id: PartitionId) -> Option<(Bucket, String)> {
        let bucket = self.bucket()?;
        let dir = bucket.layout().partition(id.topic.0, id.index);
        Some((bucket, dir))
    }

    /// While a shard is on probation, it changes nothing in the bucket. A starting node is, until it
    /// knows that it is no backup or clone.
    pub fn begin_probation(&self) {
        self.health.is_on_probation.set(true);
    }

    /// Ends the probation. Records are deleted from the bucket only after the delay.
    pub fn admit(&self, deletion_delay: Duration) {
        self.health.is_on_probation.set(false);
        self.defer_deletions(deletion_delay);
    }

    /// Keeps obsolete records in the bucket for this long from now.
    pub fn defer_deletions(&self, delay: Duration) {
        self.health.deletes_from.set(Some(Instant::now() + delay));
    }

    /// See [`Store::begin_probation`].
    pub fn is_on_probation(&self) -> bool {
        self.health.is_on_probation.get()
    }
}

impl Sharded for Store {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
