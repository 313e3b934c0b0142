//! Tells the nodes which replicas lack space, for their decisions on leadership and on produce.
//!
//! Lives on: the metadata shard, which records the reports in the [`DiskState`] of every shard. A
//! node with a full drive sends its report to all others once a second and gets theirs in return,
//! so a healthy cluster exchanges nothing.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Method, PeerCall, Peers};
use context::{Images, Router, ShardContext, Sharded};
use futures_util::future::join_all;
use metadata::{METADATA_SHARD, NodeId};
use replica::{DiskReport, DiskState, SpaceReport};
use rpc::{CallError, CallFailure, PeerId};
use runtime::task::Class;
use serde::{Deserialize, Serialize};

use crate::free_space::SpaceGauge;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The caller's report; the response is the receiver's.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReportSpace(SpaceReport);

impl PeerCall for ReportSpace {
    const METHOD: Method = Method::SpaceReport;
    type Response = SpaceReport;
}

/// Like [`ReportSpace`], to or from a node of an earlier release.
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
    pub gauge: Rc<SpaceGauge>,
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
            if let Some(report) = self.exchange_with(node, &own).await {
                self.record(node, report);
            }
        };
        let others = image.nodes.keys().filter(|node| **node != image.node);
        join_all(others.copied().map(exchange)).await;
    }

    async fn exchange_with(&self, node: NodeId, own: &SpaceReport) -> Option<SpaceReport> {
        let peer = PeerId { node: node.0, shard: METADATA_SHARD };
        match self.peers.call_remote(peer, ReportSpace(own.clone()), CALL_TIMEOUT).await {
            Err(CallError::Failed(failure)) if failure.code == CallFailure::UNKNOWN_METHOD => {}
            response => return response.ok(),
        }
        match self.peers.call_remote(peer, ReportDisk(self.summary(own)), CALL_TIMEOUT).await {
            // A release that does not report gives leadership back if it is full.
            Err(CallError::Failed(failure)) if failure.code == CallFailure::UNKNOWN_METHOD => {
                Some(DiskReport::Free.into())
            }
            response => response.ok().map(SpaceReport::from),
        }
    }

    pub async fn serve(
        call: ReportSpace,
        part: Rc<Self>,
        from: PeerId,
    ) -> Result<SpaceReport, CallFailure> {
        part.record(NodeId(from.node), call.0);
        Ok(part.own_report().await)
    }

    pub async fn serve_older_node(
        call: ReportDisk,
        part: Rc<Self>,
        from: PeerId,
    ) -> Result<DiskReport, CallFailure> {
        part.record(NodeId(from.node), call.0.into());
        Ok(part.summary(&part.own_report().await))
    }

    /// One state for the whole node, for an earlier release. One full drive must keep leadership
    /// away, but stops produce to all partitions only once followers drop batches.
    fn summary(&self, own: &SpaceReport) -> DiskReport {
        match self.shard.node.drives.online().iter().any(|drive| drive.is_scarce()) {
            true => own.worst(),
            false => own.worst().min(DiskReport::NearlyFull).max(own.best_drive),
        }
    }

    /// The state of the drives right now. Visits the partitions only if the drives differ.
    async fn own_report(self: &Rc<Self>) -> SpaceReport {
        let reserve = self.shard.data.space.reserve_bytes;
        let measured = self.gauge.measure().await;
        let mut drives =
            BTreeMap::from_iter(measured.iter().map(|it| (it.drive.id, it.report(reserve))));
        let best_drive = drives.values().copied().min().unwrap_or(DiskReport::Free);
        drives.retain(|_, report| *report > best_drive);
        if drives.is_empty() {
            return best_drive.into();
        }
        let shards = self.shards().map(|to| {
            let drives = drives.clone();
            self.on(to, move |there| async move { there.disk.shortages(&drives) })
        });
        SpaceReport { best_drive, groups: join_all(shards).await.into_iter().flatten().collect() }
    }

    fn record(self: &Rc<Self>, node: NodeId, report: SpaceReport) {
        let report = Arc::new(report);
        for to in self.shards() {
            let report = report.clone();
            self.send_to(to, move |there| there.disk.record_report(node, report));
        }
    }
}

impl Sharded for DiskReports {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
