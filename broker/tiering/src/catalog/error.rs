//! Why the cluster's directory in the object store cannot be changed.

use remote_log::StoreError;

/// The messages go to the log, to the health check and to the `millrace store` commands.
#[derive(Debug, thiserror::Error)]
pub enum CustodyError {
    /// A request failed, or the store lacks the identity object.
    #[error("the object store fails: {0}")]
    Store(#[from] StoreError),
    /// A write that a probation needs has failed.
    #[error(
        "this node cannot write to the object store, so it cannot rule out that it is a clone, and \
         deletes nothing there. If the store is full and no other copy of this cluster runs, \
         `millrace store confirm` lets it delete: {0}"
    )]
    Unwritable(StoreError),
    /// Another history owns the directory.
    #[error(
        "a newer or forked state of this cluster owns {0} in the object store, so this is a disk \
         snapshot or a clone; nothing is uploaded, overwritten or deleted there. Adopt the newer \
         records with `millrace restore`. Once the other copy is stopped for good, take the \
         directory over with `millrace store confirm --force`"
    )]
    Superseded(String),
    /// The directory has gone back in time.
    #[error(
        "{0} in the object store is older than what this cluster has written there; nothing is \
         uploaded or deleted. Bring the current store back, or run `millrace store confirm` to \
         continue with the records that are still local"
    )]
    StoreIsOlder(String),
    /// A claim could not be committed, or the node lags behind the metadata log.
    #[error("the metadata is changing or has no leader; try again")]
    Metadata,
    /// The node is on probation.
    #[error(
        "this node is not confirmed as an owner of the object store; see `millrace cluster health`"
    )]
    NotAdmitted,
    /// Only a claim can supersede a claim.
    #[error("the object store was written with format version 7; finalize that version first")]
    Format,
    /// There is no directory to work on.
    #[error(
        "this node has no object store, or the cluster has never had a tiered or backed-up topic"
    )]
    Unused,
    /// Another node writes the catalog of topics.
    #[error("this node does not write the catalog of topics")]
    NotSteward,
    /// A purge is not finished, for the reason that the sentence names.
    #[error("{0}")]
    Purging(String),
    /// A purge has finished, and could not erase what the sentence names.
    #[error("{0}")]
    Remains(String),
    /// The offsets of some groups cannot be read.
    #[error("a group coordinator is loading or has no leader; try again")]
    Groups,
}
