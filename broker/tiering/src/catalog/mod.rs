//! Looks after the cluster's directory in the object store: claims it for this history of the
//! cluster, keeps there what `millrace restore` needs besides the records, and removes the objects of
//! deleted topics.
//!
//! Nothing is written until a cluster has its first tiered or backed-up topic.

mod commands;
mod contents;
mod custody;
mod deleted_topics;
mod error;
mod other_history;
mod settings;
mod steward;
mod writer;

pub use commands::{
    confirm_store, remove_unknown_objects, stored_secrets, unknown_objects, write_catalogs,
};
pub use error::CustodyError;
pub use settings::{SecretsState, secrets_key};
pub use writer::CatalogWriter;
