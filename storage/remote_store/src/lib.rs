//! The object store behind tiered storage: S3, Google Cloud Storage, Azure Blob Storage or a
//! directory, through the `object_store` crate on side threads.
#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, reason = "runs on side threads, never on a shard")]

mod backend;
mod side_store;
mod timeouts;

pub use backend::{OpenError, StoreOptions};
pub use side_store::SideStore;
