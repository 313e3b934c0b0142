//! Tells the nodes which disks are full, for their decisions on leadership and on produce.
//!
//! Lives on: the metadata shard, which records the reports in the [`DiskState`] of every shard. A
//! node whose disk is full sends its report to all others once a second and gets theirs in return,
//! so a healthy cluster exchanges nothing.

use std::rc::Rc;
use std::time::Duration;

use cluster::{Method, PeerCall, Peers};
use context::{Images, Router, ShardContext, Sharded};
use futures_util::future::join_all;
use metadata::{METADATA_SHARD, NodeId};
use replica::{DiskReport, DiskState};
use rpc::{CallError, CallFailure, PeerId};
use runtime::task::Class;
use serde::{Deserialize, Serialize};

use crate::free_space::{available_bytes, is_below};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The caller's report; the response is the receiver's.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReportDisk(DiskReport);

impl PeerCall for ReportDisk {
    const METHOD: Method = Method::DiskReport;
    type Response = DiskReport;
}

/// Exchanges reports on full disks.
pub(crate) struct DiskReports {
    pub shard: ShardContext,
    pub images: Images,
    pub disk: Rc<DiskState>,
    pub peers: Rc<Peers>,
}

impl DiskReports {
    /// Sends this node's report to all others and records theirs, in the background.
    pub fn exchange_soon(self: &Rc<Self>) {
        if self.peers.is_clustered() {
            self.spawn(Class::Latency, DiskReports::exchange);
        }
    }

    async fn exchange(self: Rc<Self>) {
        let own = self.own_report().await;
        let image = self.images.current();
        let exchange = async |node: NodeId| {
            let peer = PeerId { node: node.0, shard: METADATA_SHARD };
            let report = match self.peers.call_remote(peer, ReportDisk(own), CALL_TIMEOUT).await {
                Ok(report) => report,
                // An earlier release does not report; it gives leadership back if it is full.
                Err(CallError::Failed(failure)) if failure.code == CallFailure::UNKNOWN_METHOD => {
                    DiskReport::Free
                }
                Err(_) => return,
            };
            self.record(node, report);
        };
        let others = image.nodes.keys().filter(|node| **node != image.node);
        join_all(others.copied().map(exchange)).await;
    }

    pub async fn serve(
        call: ReportDisk,
        part: Rc<Self>,
        from: PeerId,
    ) -> Result<DiskReport, CallFailure> {
        part.record(NodeId(from.node), call.0);
        Ok(part.own_report().await)
    }

    /// The state of the volume right now.
    async fn own_report(&self) -> DiskReport {
        if self.disk.is_full() {
            return DiskReport::Full;
        }
        match available_bytes(&self.shard).await {
            Some(available) if is_below(true, available, self.shard.data.space.reserve_bytes) => {
                DiskReport::NearlyFull
            }
            _ => DiskReport::Free,
        }
    }

    fn record(self: &Rc<Self>, node: NodeId, report: DiskReport) {
        for to in self.shards() {
            self.send_to(to, move |there| there.disk.record_report(node, report));
        }
    }
}

impl Sharded for DiskReports {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
