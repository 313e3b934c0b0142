//! The hook for reads that fail on this replica.

use std::rc::Weak;

use futures_util::future::LocalBoxFuture;
use local_store::log::{AbortedTransaction, ReadBatches, ReadRequest, ResumePoint};
use metadata::PartitionId;

use crate::hooks::hook::Hook;
use crate::read::part::{AbortQuery, ReadError};

/// Answers from elsewhere what this replica's files cannot.
pub trait ReadFallback {
    /// Serves a read of segments; returns `failed` if no other source exists, or all are corrupt.
    fn read(
        &self,
        id: PartitionId,
        request: ReadRequest,
        failed: ReadError,
    ) -> LocalBoxFuture<'_, Result<ReadBatches, ReadError>>;

    /// Like [`ReadFallback::read`], for the transaction index.
    fn aborted(
        &self,
        id: PartitionId,
        query: AbortQuery,
        failed: ReadError,
    ) -> LocalBoxFuture<'_, Result<Vec<AbortedTransaction>, ReadError>>;

    /// Where each other source can read at or after `offset`. Fails unless every one responds,
    /// because any that does not may have the records at `offset`.
    fn resume_points(
        &self,
        id: PartitionId,
        offset: i64,
    ) -> LocalBoxFuture<'_, Result<Vec<ResumePoint>, ReadError>>;
}

/// The wired [`ReadFallback`]. Without one there is no other source. Cheap to clone.
#[derive(Clone, Default)]
pub struct OtherSources(Hook<dyn ReadFallback>);

impl OtherSources {
    /// Wires the implementation, once.
    pub fn set(&self, fallback: Weak<dyn ReadFallback>) {
        self.0.set(fallback);
    }

    /// Calls [`ReadFallback::read`].
    pub async fn read(
        &self,
        id: PartitionId,
        request: ReadRequest,
        failed: ReadError,
    ) -> Result<ReadBatches, ReadError> {
        let Some(fallback) = self.0.get() else { return Err(failed) };
        fallback.read(id, request, failed).await
    }

    /// Calls [`ReadFallback::aborted`].
    pub async fn aborted(
        &self,
        id: PartitionId,
        query: AbortQuery,
        failed: ReadError,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let Some(fallback) = self.0.get() else { return Err(failed) };
        fallback.aborted(id, query, failed).await
    }

    /// Calls [`ReadFallback::resume_points`].
    pub async fn resume_points(
        &self,
        id: PartitionId,
        offset: i64,
    ) -> Result<Vec<ResumePoint>, ReadError> {
        let Some(fallback) = self.0.get() else { return Ok(Vec::new()) };
        fallback.resume_points(id, offset).await
    }
}
