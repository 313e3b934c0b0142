//! Looks after the cluster's directory in the object store: claims it for this history of the
//! cluster, keeps there what `millrace restore` needs besides the records, and removes the objects of
//! deleted topics.
//!
//! Nothing is written until a cluster has its first tiered or backed-up topic.

mod census;
mod commands;
mod contents;
mod custody;
mod deleted_topics;
mod error;
mod lost_offsets;
mod manifest_writer;
mod other_history;
mod settings;
mod steward;
mod stored_manifests;
mod writer;

pub use commands::{
    StoredPoints, confirm_store, end_uploads_of_deleted, purge_deleted_topic,
    remove_unknown_objects, restore_points, stored_secrets, unknown_objects, write_catalogs,
};
pub use error::CustodyError;
pub use lost_offsets::{StoredGroups, stored_groups};
pub use manifest_writer::ManifestDemand;
pub use settings::{SecretsState, secrets_key};
pub(crate) use steward::Steward;
pub(crate) use stored_manifests::{list as list_manifests, newest_manifest, read as read_manifest};
pub use writer::CatalogWriter;
