//! The schema registry's state, as a pure state machine over the topic `_schemas`. Its records have
//! the format of Confluent's registry. Schemas are opaque text here.
//!
//! The registry has no leader. A node reads the topic into a [`Store`], plans a [`Change`] against
//! it, and appends the change's records as one batch, on the condition that the log still ends where
//! the store does. The loser of a race appends nothing and plans again. So:
//!
//! - every record in the log was valid when it was written, and compaction or another registry may
//!   simply keep the last record of each key;
//! - an id belongs to one schema of its context, and is not used again after a permanent deletion;
//! - no version gets the GUID of a different schema.
#![forbid(unsafe_code)]

mod batches;
mod capacity;
mod change;
mod context;
mod contract;
mod deletion;
mod entry;
mod error;
mod guid;
mod json_text;
mod registration;
mod schema_id;
mod settings;
mod store;
mod version_json;

pub use batches::{TOPIC, conditional_batch, read_batches};
pub use capacity::{ANNOTATION_BYTES_MAX, CONTEXTS_MAX, check_capacity};
pub use change::Change;
pub use context::Context;
pub use deletion::{delete_context, delete_subject, delete_version};
pub use entry::{Definition, Entry, Reference, Settings, Version};
pub use error::RegistryError;
pub use guid::Guid;
pub use json_text::{JsonText, ObjectWriter, parsed_bytes};
pub use registration::{Registration, register};
pub use schema_id::{Framed, SchemaId};
pub use settings::{Level, Mode, check_writable, delete_config, set_config, set_mode};
pub use store::Store;
