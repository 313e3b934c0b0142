//! Leases, with which a node that does not lead the metadata group changes metadata.
//!
//! Lives on: the metadata shard.
//!
//! The leader grants a lease: it takes its metadata write lock on behalf of the other node and
//! sends it the index of its newest entry. The other node waits until it has applied that index,
//! validates the change against the same image, and sends the records. A request is thus validated
//! on the node that received it, by the same code as on the leader, and changes never interleave.
//! An unused lease expires after [`LEASE_TIMEOUT`]; records that arrive later are rejected.
//!
//! A change completes when this node has applied it and all its shards have the image.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use context::ShardContext;
use metadata::{METADATA_SHARD, MetadataRecord, decode_records};
use rpc::CallFailure;
use runtime::sync::oneshot;
use runtime::task::{self, Class};
use runtime::time::timeout;

use crate::messages::{LEASE_EXPIRED, NOT_CONTROLLER};
use crate::metadata_writer::under_lease::{
    BeginChange, CALL_TIMEOUT, Commit, LEASE_TIMEOUT, Lease,
};
use crate::metadata_writer::{ChangeError, MetadataWriter};
use crate::peers::Peers;

/// Maximum number of concurrent leases, most of which are waiting for the write lock.
const LEASES_MAX: usize = 256;

/// Completes a leased change: carries its records and the channel for the outcome.
type LeaseSender =
    oneshot::Sender<(Vec<MetadataRecord>, oneshot::Sender<Result<u64, ChangeError>>)>;

/// The leases that this node has granted as the leader of the metadata group.
pub struct Leases {
    writer: Rc<MetadataWriter>,
    granted: RefCell<BTreeMap<u64, LeaseSender>>,
    next_number: Cell<u64>,
}

impl Leases {
    pub(crate) fn new(
        shard: &ShardContext,
        peers: &Peers,
        writer: &Rc<MetadataWriter>,
    ) -> Rc<Leases> {
        let leases = Rc::new(Leases {
            writer: writer.clone(),
            granted: RefCell::default(),
            // Random, because a message meant for an earlier run of this node may still arrive.
            next_number: Cell::new(runtime::random::u64() >> 1),
        });
        if shard.id == METADATA_SHARD {
            peers.register_fallible(&leases, async |_: BeginChange, it: Rc<Self>, _| {
                it.grant().await
            });
            peers.register_fallible(&leases, async |call: Commit, it: Rc<Self>, _| {
                it.commit(call).await
            });
        }
        leases
    }

    async fn grant(self: &Rc<Self>) -> Result<Lease, CallFailure> {
        let rejected = || CallFailure::new(NOT_CONTROLLER, "this node is not the metadata leader");
        if !self.writer.changes_metadata() || self.granted.borrow().len() >= LEASES_MAX {
            return Err(rejected());
        }
        let number = self.next_number.replace(self.next_number.get() + 1);
        let (lend, records): (LeaseSender, _) = oneshot::channel();
        self.granted.borrow_mut().insert(number, lend);
        let (begun, begins) = oneshot::channel();
        let (leases, writer) = (self.clone(), self.writer.clone());
        let serve = async move {
            let _lock = writer.applied().lock().await;
            // The other node must also know the group's current membership.
            let seen = writer.wait_metadata_applied().await;
            if writer.confirm_leadership().await
                && begun.send(seen).is_ok()
                && let Ok(Ok((records, reply))) = timeout(LEASE_TIMEOUT, records).await
            {
                let outcome = match records.is_empty() {
                    true => Ok(0),
                    false => writer.commit_records(&records, seen).await,
                };
                let _ = reply.send(outcome);
                writer.publish_soon();
            }
            leases.granted.borrow_mut().remove(&number);
        };
        task::spawn(Class::Latency, serve).detach();
        match timeout(CALL_TIMEOUT, begins).await {
            Ok(Ok(index)) if self.writer.changes_metadata() => Ok(Lease { number, index }),
            _ => Err(rejected()),
        }
    }

    async fn commit(&self, commit: Commit) -> Result<u64, CallFailure> {
        let over = || CallFailure::new(LEASE_EXPIRED, "the metadata lease has expired");
        let leases = self.granted.borrow_mut().remove(&commit.lease);
        let records = match commit.records.is_empty() {
            true => Vec::new(),
            false => {
                decode_records(&commit.records).map_err(|e| CallFailure::new(LEASE_EXPIRED, e))?
            }
        };
        let (tx, rx) = oneshot::channel();
        leases.ok_or_else(over)?.send((records, tx)).map_err(|_| over())?;
        match rx.await {
            Ok(Ok(index)) => Ok(index),
            Ok(Err(_)) | Err(_) => Err(over()),
        }
    }
}
