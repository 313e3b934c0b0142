//! Keeps in the object store what `millrace restore` needs besides the records, and removes the
//! objects of deleted topics.
//!
//! Nothing is written until a cluster has its first tiered topic.
#![forbid(unsafe_code)]

mod contents;
mod deleted_topics;
mod writer;

pub use writer::CatalogWriter;
