//! The operations that tiered storage needs from an object store.

use std::fmt::Debug;
use std::ops::Range;
use std::pin::Pin;

use bytes::Bytes;

/// Why a request failed. A failed write may have taken effect, or may still do so.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// No object has the key.
    #[error("the object does not exist")]
    NotFound,
    /// The store's or the network's message.
    #[error("{0}")]
    Failed(String),
}

/// The outcome of a request. It resolves within the store's timeout, on any executor.
pub type Response<T> = Pin<Box<dyn Future<Output = Result<T, StoreError>>>>;

/// A bucket. Keys are paths with `/` between their parts. No call blocks.
pub trait ObjectStore: Debug + Send + Sync {
    /// Writes the concatenation of `chunks`, atomically and durably.
    fn put(&self, key: &str, chunks: Vec<Bytes>) -> Response<()>;
    /// Reads an object or a range of it. The result is shorter if the object is.
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Bytes>;
    /// The names of the objects and directories directly in `dir`, which need not exist.
    fn list(&self, dir: &str) -> Response<Vec<String>>;
    /// The objects at any depth below `dir`: the key of each, relative to `dir`, and its size.
    fn list_objects(&self, dir: &str) -> Response<Vec<(String, u64)>>;
    /// Deletes everything below `dir`, including the remains of interrupted writes.
    fn delete_dir(&self, dir: &str) -> Response<()>;
    /// Whether the store checksums what it holds and repairs it, as object stores do.
    fn guards_objects(&self) -> bool {
        true
    }
}
