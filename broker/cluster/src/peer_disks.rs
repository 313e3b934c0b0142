//! Which other nodes have a full disk, for decisions on leadership and on produce.
//!
//! Lives on: every shard has a copy; the metadata shard exchanges the reports. A node whose disk is
//! full sends its report to all others once a second and gets theirs in return, so a healthy
//! cluster exchanges nothing. Reports expire, which covers nodes that restart or leave.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::Sharded;
use futures_util::future::join_all;
use metadata::{METADATA_SHARD, NodeId};
use replica::DiskReport;
use rpc::{CallError, CallFailure, PeerId};

use crate::messages::{decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::shard::ClusterShard;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Exchanges reports on full disks.
#[derive(Clone, Copy)]
pub struct DiskReports<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl DiskReports<'_> {
    /// Sends this node's report to all others and records theirs; on the metadata shard.
    pub(crate) async fn exchange_disk_reports(self, own: DiskReport) {
        let Some(connections) = self.shard.peers.connections() else { return };
        let image = self.shard.image();
        let exchange = async |node: NodeId| {
            let peer = PeerId { node: node.0, shard: METADATA_SHARD };
            let call = connections.call(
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
        Ok(vec![encode(&replica::disk_report(&self.shard.replicas).await)])
    }

    fn record_disk_report(self, node: NodeId, report: DiskReport) {
        for to in self.shard.shards() {
            self.shard.send_to(to, move |there| {
                there.replicas.disk.record_report(node, report);
            });
        }
    }
}
