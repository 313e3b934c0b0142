//! Publishes how far a shard's writes have come, for the watchdog (`watchdog.rs`) and the peers.
//!
//! Lives on: every shard of a cluster node. A shard waits for its disk while a WAL frame is not
//! durable, and while producers wait for a flush that writes nothing. A full disk does not count:
//! that node must keep its clients, who may free space.
//!
//! The metadata shard of a node with a slow disk sends its lag to all others and gets theirs in
//! return, so a healthy cluster exchanges nothing.
//!
//! An idle WAL says nothing about its disk. The probes of the drives cover that.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use context::DiskLag;
use metadata::{METADATA_SHARD, NodeId};
use replica::ReplicaShard;
use rpc::PeerId;
use runtime::task::{self, Class};
use runtime::time::next_round;
use serde::{Deserialize, Serialize};

use crate::leadership_transfers::LeadershipTransfers;
use crate::methods::Method;
use crate::peers::{PeerCall, Peers};

/// Rounds between two reports, and between two attempts to transfer leadership.
const ACTION_ROUNDS: u64 = 5;
/// A flush may wait this many rounds for a checkpoint on a healthy disk.
const FLUSH_GRACE_ROUNDS: u64 = 30;
/// Beyond this many, later frames count as sealed in the last round that is listed.
const UNWRITTEN_ROUNDS_MAX: usize = 100;
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The caller's [`DiskLag::report`]; the response is the receiver's.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReportDiskLag(u64);

impl PeerCall for ReportDiskLag {
    const METHOD: Method = Method::DiskLag;
    type Response = u64;
}

/// The writes that a shard waits for.
#[derive(Default)]
struct PendingWrites {
    /// Rounds in which frames were sealed that are not durable, each with the sequence after them.
    unwritten: VecDeque<(u64, u64)>,
    /// The last round in which no producer waited for a flush or the flush wrote, and its total.
    flushed: (u64, u64),
}

impl PendingWrites {
    /// The round up to which all writes are complete.
    fn complete_until(&mut self, replicas: &ReplicaShard, round: u64) -> u64 {
        let ReplicaShard { shard, wal, disk, backlog, .. } = replicas;
        let (durable, sealed) = (wal.durable_end().sequence, wal.next_sequence());
        self.unwritten.retain(|(_, end)| *end > durable && !wal.lacks_space());
        if self.unwritten.back().map_or(durable, |(_, end)| *end) < sealed {
            let last = match self.unwritten.len() < UNWRITTEN_ROUNDS_MAX {
                true => None,
                false => self.unwritten.pop_back(),
            };
            self.unwritten.push_back((last.map_or(round, |(round, _)| round), sealed));
        }
        let flushed_bytes = shard.metrics.destaged_bytes.get();
        if !backlog.is_backlogged() || disk.is_stalled() || flushed_bytes != self.flushed.1 {
            self.flushed = (round, flushed_bytes);
        }
        let wal_round = self.unwritten.front().map_or(round, |(round, _)| *round);
        wal_round.min(self.flushed.0 + FLUSH_GRACE_ROUNDS)
    }
}

/// A shard's part of the watchdog.
pub(crate) struct DiskProgress {
    replicas: Rc<ReplicaShard>,
    peers: Rc<Peers>,
    transfers: Rc<LeadershipTransfers>,
}

impl DiskProgress {
    pub fn new(
        replicas: &Rc<ReplicaShard>,
        peers: &Rc<Peers>,
        transfers: &Rc<LeadershipTransfers>,
    ) -> Rc<DiskProgress> {
        let (replicas, transfers) = (replicas.clone(), transfers.clone());
        let part = Rc::new(DiskProgress { replicas, peers: peers.clone(), transfers });
        peers.register_fallible(&part, async |ReportDiskLag(lag), it: Rc<Self>, from: PeerId| {
            it.lag().record_report(NodeId(from.node), lag);
            Ok(it.lag().report())
        });
        part
    }

    fn lag(&self) -> &DiskLag {
        &self.replicas.shard.node.disk_lag
    }

    /// Runs as long as the shard.
    pub async fn run_progress_loop(self: Rc<Self>) {
        let ReplicaShard { shard, images, wal, .. } = &*self.replicas;
        let mut pending = PendingWrites::default();
        for count in 0..=u64::MAX {
            if images.borrow().nodes.len() > 1 {
                wal.never_block();
            }
            let round = pending.complete_until(&self.replicas, self.lag().round());
            self.lag().set_complete_until(shard.id.index(), round);
            if count.is_multiple_of(ACTION_ROUNDS) && DiskLag::is_slow(self.lag().report()) {
                self.transfers.leave_if_outrun();
                if shard.id == METADATA_SHARD {
                    self.exchange_reports();
                }
            }
            next_round(DiskLag::ROUND).await;
        }
    }

    fn exchange_reports(self: &Rc<Self>) {
        let image = self.replicas.images.current();
        for node in image.nodes.keys().copied().filter(|node| *node != image.node) {
            let (part, peer) = (self.clone(), PeerId { node: node.0, shard: METADATA_SHARD });
            let exchange = async move {
                let report = ReportDiskLag(part.lag().report());
                if let Ok(lag) = part.peers.call_remote(peer, report, CALL_TIMEOUT).await {
                    part.lag().record_report(node, lag);
                }
            };
            task::spawn(Class::Control, exchange).detach();
        }
    }
}
