//! Metadata changes on a node that does not lead the metadata group.
//!
//! The leader grants a lease: it takes its metadata write lock on behalf of the other node and
//! sends it the index of its newest entry. The other node waits until it has applied that index,
//! validates the change against the same image, and sends the records. A request is thus validated
//! on the node that received it, by the same code as on the leader, and changes never interleave.
//! An unused lease expires after [`LEASE_TIMEOUT`]; records that arrive later are rejected.
//!
//! A change completes when this node has applied it and all its shards have the image.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::{Image, METADATA_GROUP, METADATA_SHARD, NodeId, decode_records, encode_records};
use replica::node_of;
use rpc::{CallError, CallFailure, PeerId};
use runtime::sync::oneshot;
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep, timeout};

use crate::cluster_state::LeaseSender;
use crate::messages::{Commit, LEASE_EXPIRED, Lease, NOT_CONTROLLER, decode_call, encode};
use crate::metadata_writer::{Change, ChangeError};
use crate::methods::BuiltInMethod;
use crate::shard::ClusterShard;

/// How long the leader waits for the records of a lease.
const LEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a call of this protocol; a lease request may queue for the write lock.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a change waits for a leader.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Delay between two attempts.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// Maximum number of concurrent leases, most of which are waiting for the write lock.
const LEASES_MAX: usize = 256;

/// Changes metadata from a node that does not lead the metadata group.
#[derive(Clone, Copy)]
pub struct ChangeLeases<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl ChangeLeases<'_> {
    /// The leader of the metadata group, according to this node's replica.
    pub(crate) fn metadata_leader(self) -> Option<NodeId> {
        if self.shard.controller().leads_metadata() {
            return Some(self.shard.node.node_id());
        }
        match self.shard.raft.status(METADATA_GROUP)?.leadership.leadership {
            raft_group::Leadership::Following(leader) => leader.and_then(node_of),
            _ => None,
        }
    }

    /// Performs a change under a lease from the leader; on the metadata shard.
    pub(crate) async fn change_under_lease<T: 'static>(
        self,
        validate: impl AsyncFnOnce(Arc<Image>) -> Change<T>,
    ) -> Result<T, ChangeError> {
        let writer = self.shard.metadata_writer();
        let _lock = writer.lock().await;
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if self.shard.controller().changes_metadata() {
                return self.shard.controller().change_with_lock(validate).await;
            }
            if let Some((leader, lease)) = self.acquire_lease().await {
                let change = validate(writer.latest()).await;
                let is_change = !change.records.is_empty();
                let records = if is_change { encode_records(&change.records) } else { Vec::new() };
                let index = self.commit_under_lease(leader, lease, records).await;
                if is_change {
                    let applied = writer.wait_applied(index?);
                    timeout(CALL_TIMEOUT, applied).await.map_err(|_| ChangeError::NotController)?;
                    self.shard.controller().publish_metadata().await;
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
    async fn acquire_lease(self) -> Option<(NodeId, u64)> {
        let leader =
            self.metadata_leader().filter(|leader| *leader != self.shard.node.node_id())?;
        let lease =
            self.call_leader(leader, BuiltInMethod::BeginChange, Bytes::new()).await.ok()?;
        let lease: Lease = decode_call(&lease).ok()?;
        timeout(LEASE_TIMEOUT, self.shard.metadata_writer().wait_applied(lease.index))
            .await
            .ok()?;
        Some((leader, lease.number))
    }

    async fn commit_under_lease(
        self,
        leader: NodeId,
        lease: u64,
        records: Vec<u8>,
    ) -> Result<u64, ChangeError> {
        let body = encode(&Commit { lease, records });
        let index = self.call_leader(leader, BuiltInMethod::CommitChange, body).await;
        let index = index.map_err(|_| ChangeError::NotController)?;
        decode_call(&index).map_err(|_| ChangeError::NotController)
    }

    pub(crate) async fn call_leader(
        self,
        leader: NodeId,
        method: BuiltInMethod,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        let cluster = self.shard.cluster().expect("only nodes of a cluster call others");
        let peer = PeerId { node: leader.0, shard: METADATA_SHARD };
        cluster.peers.call(peer, method.number(), vec![body], CALL_TIMEOUT).await
    }

    /// Handles [`BuiltInMethod::BeginChange`].
    pub(crate) async fn grant_lease(self) -> Result<Vec<Bytes>, CallFailure> {
        let rejected = || CallFailure::new(NOT_CONTROLLER, "this node is not the metadata leader");
        let cluster = self.shard.cluster().ok_or_else(rejected)?.clone();
        if !self.shard.controller().changes_metadata()
            || cluster.leases.borrow().len() >= LEASES_MAX
        {
            return Err(rejected());
        }
        let number = cluster.next_lease.replace(cluster.next_lease.get() + 1);
        let (lend, records): (LeaseSender, _) = oneshot::channel();
        cluster.leases.borrow_mut().insert(number, lend);
        let (begun, begins) = oneshot::channel();
        let shard = self.shard.clone();
        let serve = async move {
            let _lock = shard.metadata_writer().lock().await;
            // The other node must also know the group's current membership.
            let seen = shard.controller().wait_metadata_applied().await;
            if begun.send(seen).is_ok()
                && let Ok(Ok((records, reply))) = timeout(LEASE_TIMEOUT, records).await
            {
                let outcome = match records.is_empty() {
                    true => Ok(0),
                    false => shard.controller().commit_records(&records, seen).await,
                };
                let _ = reply.send(outcome);
                shard.formation().publish_soon();
            }
            cluster.leases.borrow_mut().remove(&number);
        };
        task::spawn(Class::Latency, serve).detach();
        match timeout(CALL_TIMEOUT, begins).await {
            Ok(Ok(index)) if self.shard.controller().changes_metadata() => {
                Ok(vec![encode(&Lease { number, index })])
            }
            _ => Err(rejected()),
        }
    }

    /// Handles [`BuiltInMethod::CommitChange`].
    pub(crate) async fn handle_commit_change(self, body: Bytes) -> Result<Vec<Bytes>, CallFailure> {
        let over = || CallFailure::new(LEASE_EXPIRED, "the metadata lease has expired");
        let commit: Commit = decode_call(&body)?;
        let leases = self.shard.cluster().and_then(|c| c.leases.borrow_mut().remove(&commit.lease));
        let records = match commit.records.is_empty() {
            true => Vec::new(),
            false => {
                decode_records(&commit.records).map_err(|e| CallFailure::new(LEASE_EXPIRED, e))?
            }
        };
        let (tx, rx) = oneshot::channel();
        leases.ok_or_else(over)?.send((records, tx)).map_err(|_| over())?;
        match rx.await {
            Ok(Ok(index)) => Ok(vec![encode(&index)]),
            Ok(Err(_)) | Err(_) => Err(over()),
        }
    }
}
