//! Writes the objects of one upload, and retries them so that a failure does not waste the parts
//! that are finished.
//!
//! A retry writes the same bytes under the same key, so a late write of the failed request is
//! harmless. An upload without a finished part is not retried here: it has nothing to keep, and
//! would hold one of the shard's few jobs while the store is down.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use remote_log::{SegmentIndex, StoreError};
use runtime::Mutant;
use runtime::time::{Instant, sleep};

use crate::bucket::Bucket;
use crate::window::{Transfer, Window};

/// The pause before a retry doubles from the first value to the second.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(8);
/// An upload is given up when no write has succeeded for this long.
const STALL_MAX: Duration = Duration::from_secs(300);

pub(crate) struct ObjectWriter {
    bucket: Bucket,
    window: Rc<Window>,
    /// Whether the segment is still to be uploaded by this node.
    is_wanted: Box<dyn Fn() -> bool>,
    /// When the last write succeeded.
    progressed_at: Cell<Option<Instant>>,
    has_retried: Cell<bool>,
    is_abandoned: Cell<bool>,
}

impl ObjectWriter {
    pub fn new(
        bucket: Bucket,
        window: Rc<Window>,
        is_wanted: impl Fn() -> bool + 'static,
    ) -> Rc<ObjectWriter> {
        let (progressed_at, has_retried, is_abandoned) = Default::default();
        let is_wanted = Box::new(is_wanted);
        Rc::new(ObjectWriter {
            bucket,
            window,
            is_wanted,
            progressed_at,
            has_retried,
            is_abandoned,
        })
    }

    /// Writes a part for which `transfer` has taken room in the window.
    pub async fn put_part(
        &self,
        key: &str,
        chunks: Vec<Bytes>,
        transfer: Transfer,
    ) -> Result<(), StoreError> {
        let (mut first, bytes) = (Some(transfer), chunks.iter().map(Bytes::len).sum());
        let put = async || {
            let transfer = match first.take() {
                Some(transfer) => transfer,
                None => {
                    self.window.wait_for_room().await;
                    self.window.begin(bytes)
                }
            };
            transfer.run(self.bucket.put(key, chunks.clone())).await
        };
        self.retry(put).await?;
        self.progressed_at.set(Some(Instant::now()));
        Ok(())
    }

    /// Writes an object without content.
    pub async fn put_empty(&self, key: &str) -> Result<(), StoreError> {
        self.retry(async || self.bucket.put(key, vec![Bytes::new()]).await).await
    }

    /// Writes the encoded index after all parts, and confirms that the store still has them.
    pub async fn put_index(
        &self,
        dir: &str,
        index: &SegmentIndex,
        encoded: Bytes,
    ) -> Result<(), StoreError> {
        let (bucket, key) = (&self.bucket, index.name.index_key(dir));
        self.retry(async || bucket.put(&key, vec![encoded.clone()]).await).await?;
        self.retry(async || bucket.verify_identity().await).await?;
        // The store may have been emptied or replaced while it failed.
        let firsts = index.blocks.iter().filter(|it| it.position == 0 && !it.is_lost());
        for block in firsts.filter(|_| self.has_retried.get()) {
            let key = index.name.part_key(dir, block.part);
            self.retry(async || bucket.get(&key, Some(0..1)).await).await?;
        }
        Ok(())
    }

    /// Ends the retries of the writes in progress.
    pub fn abandon(&self) {
        self.is_abandoned.set(true);
    }

    async fn retry<T>(
        &self,
        mut request: impl AsyncFnMut() -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut backoff = BACKOFF_MIN;
        loop {
            let error = match request().await {
                Err(error @ StoreError::Failed(_)) if !Mutant::FinishedPartsDropped.is_on() => {
                    error
                }
                outcome => return outcome,
            };
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(backoff * 2);
            let is_advancing = self.progressed_at.get().is_some_and(|it| it.elapsed() < STALL_MAX);
            if !is_advancing || self.is_abandoned.get() || !(self.is_wanted)() {
                return Err(error);
            }
            self.has_retried.set(true);
        }
    }
}
