//! Proposes every change of the metadata group's members.
//!
//! Invariant: no membership change is appended between the validation of a metadata change and its
//! entry, so both take the same lock.

use metadata::METADATA_GROUP;
use raft_group::{ConfChange, GroupStatus, MemberChange, ProposeError};

use super::MetadataWriter;

/// Why a membership change was not proposed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MemberChangeError {
    #[error("this node is not the metadata leader")]
    NotLeader,
    #[error(transparent)]
    Rejected(#[from] ProposeError),
}

impl MetadataWriter {
    /// Waits for the changes in progress, then proposes what `decide` returns, and returns that. On
    /// the metadata shard.
    pub(crate) async fn change_members(
        &self,
        decide: impl FnOnce(&GroupStatus) -> Option<MemberChange>,
    ) -> Result<Option<MemberChange>, MemberChangeError> {
        let _lock = self.applied().lock().await;
        let status = self.raft.status(METADATA_GROUP).filter(|_| self.leads_metadata());
        let status = status.ok_or(MemberChangeError::NotLeader)?;

        let Some(change) = decide(&status) else { return Ok(None) };
        self.raft.propose_conf_change(METADATA_GROUP, &ConfChange { changes: vec![change] })?;
        Ok(Some(change))
    }
}
