//! Continues a partition whose replicas are lost from what they have left in the store.
//!
//! `chain.rs` chooses the uploads, and `download.rs` gives them to the elected replica. The reader
//! of `millrace restore` is of no use here: it blocks its thread, and would download a whole tier.

mod chain;
mod download;
mod markers;

pub(crate) use download::Downloader;
