//! Looks after the cluster's directory in the object store: claims it for this history of the
//! cluster, keeps there what `millrace restore` needs besides the records, and removes the objects of
//! deleted topics.
//!
//! Nothing is written until a cluster has its first tiered topic.

mod commands;
mod contents;
mod custody;
mod deleted_topics;
mod error;
mod other_history;
mod steward;
mod writer;

pub use commands::{confirm_store, remove_unknown_objects, unknown_objects};
pub use error::CustodyError;
pub use writer::CatalogWriter;
