//! A change on a node that does not lead the metadata group. `leases.rs` has the leader's side.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use metadata::{Image, METADATA_SHARD, encode_records};
use rpc::PeerId;
use runtime::time::{Instant, sleep, timeout};
use serde::{Deserialize, Serialize};

use super::{Change, ChangeError, MetadataWriter};
use crate::methods::Method;
use crate::peers::PeerCall;

/// How long the leader waits for the records of a lease.
pub(crate) const LEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a call of this protocol; a lease request may queue for the write lock.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a change waits for a leader.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Delay between two attempts.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Requests a lease.
#[derive(Serialize, Deserialize)]
pub(crate) struct BeginChange;

impl PeerCall for BeginChange {
    const METHOD: Method = Method::BeginChange;
    type Response = Lease;
}

/// A lease to change metadata.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    /// Identifies the lease.
    pub number: u64,
    /// The change must be validated against metadata of this index.
    pub index: u64,
}

/// A change under a lease.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Commit {
    /// The number of the lease.
    pub lease: u64,
    /// Encoded records; empty releases the lease without a change.
    pub records: Vec<u8>,
}

impl PeerCall for Commit {
    const METHOD: Method = Method::CommitChange;
    /// The index of the change's entry.
    type Response = u64;
}

impl MetadataWriter {
    /// Performs a change under a lease from the leader; on the metadata shard.
    pub(super) async fn change_under_lease<T: 'static>(
        self: &Rc<Self>,
        validate: impl AsyncFnOnce(Arc<Image>) -> Change<T>,
    ) -> Result<T, ChangeError> {
        let writer = self.applied();
        let _lock = writer.lock().await;
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if self.changes_metadata() {
                return self.change_with_lock(validate).await;
            }
            if let Some((leader, lease)) = self.acquire_lease().await {
                let change = validate(writer.latest()).await;
                let is_change = !change.records.is_empty();
                let records = if is_change { encode_records(&change.records) } else { Vec::new() };
                let index =
                    self.peers.call_remote(leader, Commit { lease, records }, CALL_TIMEOUT).await;
                if is_change {
                    let applied =
                        writer.wait_applied(index.map_err(|_| ChangeError::NotController)?);
                    timeout(CALL_TIMEOUT, applied).await.map_err(|_| ChangeError::NotController)?;
                    self.publish_metadata().await;
                }
                return Ok(change.response);
            }
            if Instant::now() >= deadline {
                return Err(ChangeError::NotController);
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Acquires a lease from the leader and waits until the lease's metadata index is applied here.
    fn acquire_lease(&self) -> LocalBoxFuture<'_, Option<(PeerId, u64)>> {
        Box::pin(async move {
            let leader =
                self.metadata_leader().filter(|leader| *leader != self.shard.node.node_id())?;
            let leader = PeerId { node: leader.0, shard: METADATA_SHARD };
            let lease = self.peers.call_remote(leader, BeginChange, CALL_TIMEOUT).await.ok()?;
            timeout(LEASE_TIMEOUT, self.applied().wait_applied(lease.index)).await.ok()?;
            Some((leader, lease.number))
        })
    }
}
