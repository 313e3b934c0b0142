//! The result of a decision that changes the metadata.

use metadata::MetadataRecord;

/// The outcome of a validation: the records to commit (none if rejected) and the caller's result.
pub struct Change<T> {
    /// Applied atomically.
    pub records: Vec<MetadataRecord>,
    /// Returned once every shard of this node has installed the records.
    pub response: T,
}

/// The reason why a metadata change failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// No leader of the metadata group committed the change, or the outcome is unknown.
    #[error("the leader of the metadata group did not confirm the change")]
    NotController,
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopping,
}
