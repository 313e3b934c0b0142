//! Which other nodes have a full disk, for decisions on leadership and on produce.
//!
//! Lives on: every shard has a copy; the metadata shard exchanges the reports. A node whose disk is
//! full sends its report to all others once a second and gets theirs in return, so a healthy
//! cluster exchanges nothing. Reports expire, which covers nodes that restart or leave.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::Sharded;
use futures_util::future::join_all;
use metadata::{METADATA_SHARD, NodeId, RaftGroupId};
use replica::DiskReport;
use rpc::{CallError, CallFailure, PeerId};
use runtime::time::Instant;

use crate::messages::{decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::shard::ClusterShard;

const REPORT_LIFETIME: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The latest report of each node.
#[derive(Debug, Default)]
pub(crate) struct PeerDisks {
    reports: BTreeMap<NodeId, (DiskReport, Instant)>,
}

impl PeerDisks {
    fn record(&mut self, node: NodeId, report: DiskReport, now: Instant) {
        self.reports.insert(node, (report, now));
    }

    fn report(&mut self, node: NodeId, now: Instant) -> Option<DiskReport> {
        self.expire(now);
        self.reports.get(&node).map(|(report, _)| *report)
    }

    fn expire(&mut self, now: Instant) {
        self.reports.retain(|_, (_, at)| now.saturating_duration_since(*at) < REPORT_LIFETIME);
    }
}

/// Exchanges reports on full disks.
#[derive(Clone, Copy)]
pub struct DiskReports<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl DiskReports<'_> {
    /// The current report of another node, if there is one.
    pub(crate) fn disk_of(self, node: NodeId) -> Option<DiskReport> {
        self.shard.cluster()?.peer_disks.borrow_mut().report(node, Instant::now())
    }

    /// Whether leadership may move to `node` as far as disk space is concerned. A full node needs a
    /// report: where all disks are full, a transfer only interrupts reads and commits.
    pub(crate) fn has_space_to_lead(self, node: NodeId) -> bool {
        match self.disk_of(node) {
            Some(report) => report == DiskReport::Free,
            None => !self.shard.replicas.disk().is_full(),
        }
    }

    /// Whether full disks of other voters leave no majority to store a produced batch. Such a batch
    /// would block the offset commits and deletions that follow it in the group's log.
    pub(crate) fn majority_lacks_space(self, group: RaftGroupId) -> bool {
        if self.shard.cluster().is_none_or(|cluster| cluster.peer_disks.borrow().reports.is_empty())
        {
            return false;
        }
        let image = self.shard.image();
        let voters = image.voters(group);
        let is_full = |node: &NodeId| self.disk_of(*node) == Some(DiskReport::Full);
        let usable = voters.iter().filter(|node| image.is_live(**node) && !is_full(node));
        voters.iter().any(is_full) && usable.count() <= voters.len() / 2
    }

    /// Sends this node's report to all others and records theirs; on the metadata shard.
    pub(crate) async fn exchange_disk_reports(self, own: DiskReport) {
        let Some(cluster) = self.shard.cluster() else { return };
        let image = self.shard.image();
        let exchange = async |node: NodeId| {
            let peer = PeerId { node: node.0, shard: METADATA_SHARD };
            let call = cluster.peers.call(
                peer,
                BuiltInMethod::DiskReport.number(),
                vec![encode(&own)],
                CALL_TIMEOUT,
            );
            let report = match call.await {
                Ok(response) => decode_call(&response).ok(),
                // An earlier release does not report; it gives leadership back if it is full.
                Err(CallError::Failed(failure)) if failure.code == CallFailure::UNKNOWN_METHOD => {
                    Some(DiskReport::Free)
                }
                Err(_) => None,
            };
            report.into_iter().for_each(|report| self.record_disk_report(node, report));
        };
        let others = image.nodes.keys().filter(|node| **node != image.node);
        join_all(others.copied().map(exchange)).await;
    }

    /// Handles [`BuiltInMethod::DiskReport`].
    pub(crate) async fn handle_disk_report(
        self,
        from: NodeId,
        body: Bytes,
    ) -> Result<Vec<Bytes>, CallFailure> {
        self.record_disk_report(from, decode_call(&body)?);
        Ok(vec![encode(&self.shard.replicas.disk().disk_report().await)])
    }

    fn record_disk_report(self, node: NodeId, report: DiskReport) {
        for to in self.shard.shards() {
            self.shard.send_to(to, move |there| {
                if let Some(cluster) = there.cluster() {
                    cluster.peer_disks.borrow_mut().record(node, report, Instant::now());
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_report_of_a_node_counts_until_it_expires() {
        let (mut disks, node, start) = (PeerDisks::default(), NodeId(2), Instant::now());
        disks.record(node, DiskReport::Free, start);
        disks.record(node, DiskReport::Full, start + REPORT_LIFETIME / 2);
        assert_eq!(disks.report(node, start + REPORT_LIFETIME), Some(DiskReport::Full));
        assert_eq!(disks.report(NodeId(3), start), None);
        assert_eq!(disks.report(node, start + REPORT_LIFETIME * 2), None);
        assert!(disks.reports.is_empty(), "produce would keep checking it");
    }
}
