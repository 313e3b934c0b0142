//! An object store as in a cloud: each request is slow, and any number run at a time.

use crate::cluster::tiered::Store;
use bytes::Bytes;
use remote_log::{ObjectStore, Response};
use runtime::time::sleep;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// With the delays of [`Store`], a request takes 25 ms on average.
const LATENCY: Duration = Duration::from_millis(16);
const REQUEST_BYTES_PER_SECOND: f64 = 80e6;

#[derive(Debug, Default)]
pub struct DistantStore {
    store: Store,
    /// The bytes that writes have sent so far.
    pub received_bytes: Arc<AtomicU64>,
}

fn delayed<T: 'static>(response: Response<T>) -> Response<T> {
    Box::pin(async {
        sleep(LATENCY).await;
        response.await
    })
}

impl ObjectStore for DistantStore {
    fn put(&self, key: &str, chunks: Vec<Bytes>) -> Response<()> {
        let (store, key, received) =
            (self.store.clone(), key.to_owned(), self.received_bytes.clone());
        delayed(Box::pin(async move {
            for chunk in &chunks {
                sleep(Duration::from_secs_f64(chunk.len() as f64 / REQUEST_BYTES_PER_SECOND)).await;
                received.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            }
            store.put(&key, chunks).await
        }))
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Bytes> {
        delayed(self.store.get(key, range))
    }

    fn list(&self, dir: &str) -> Response<Vec<String>> {
        delayed(self.store.list(dir))
    }

    fn list_objects(&self, dir: &str) -> Response<Vec<(String, u64)>> {
        delayed(self.store.list_objects(dir))
    }

    fn delete_dir(&self, dir: &str) -> Response<()> {
        delayed(self.store.delete_dir(dir))
    }
}
