//! Keeps the deadlines of the drives' probes, and withdraws a node from the cluster while a drive
//! hangs and the others' disks work.
//!
//! Lives on: a thread of its own, because a file system that hangs can also block a shard. The shards
//! publish their progress (`disk_progress.rs`), and [`DiskLag`] compares it and the probes' lag with
//! that of the peers. Health lists a hung drive whatever that comparison says (`health/drives.rs`).
//!
//! | the node's writes have waited for | effect |
//! |---|---|
//! | 2 s | each shard transfers its leaderships (`leadership_transfers.rs`) |
//! | 5 s | `/ready` fails, heartbeats stop, and the connections of clients are closed, every 5 s |
//!
//! Closing a connection is the only way to release a request that waits for the disk or for a
//! blocked shard. The node returns when its disk keeps up with the others again.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use context::{DiskLag, NodeContext};
use controller::health::STALLED_DISKS;
use metadata::{Image, METADATA_SHARD};
use runtime::watchdog::{Watchdog, close_connections};

use crate::health::DriveFindings;

/// The lag at which a node withdraws, and the rounds between two closings of its connections.
const STALLED_ROUNDS: u64 = DiskLag::DEADLINE_ROUNDS;

/// The state of the watchdog's thread.
struct DiskWatchdog {
    node: Arc<NodeContext>,
    addresses: Vec<SocketAddr>,
    sockets: Vec<PathBuf>,
    /// The rounds since the node has withdrawn.
    rounds_stalled: Option<u64>,
    findings: DriveFindings,
}

/// Starts the watchdog of a node whose clients connect to `addresses` and to its Unix sockets.
pub(crate) fn start(
    node: &Arc<NodeContext>,
    addresses: Vec<SocketAddr>,
) -> std::io::Result<Watchdog> {
    let sockets = node.setup.addresses.sockets.iter().map(|it| it.path.clone()).collect();
    let (node, findings) = (node.clone(), DriveFindings::default());
    let mut state = DiskWatchdog { node, addresses, sockets, rounds_stalled: None, findings };
    Watchdog::start(DiskLag::ROUND, move || state.check())
}

/// Whether the watchdog has withdrawn this node.
pub(crate) fn is_stalled(node: &NodeContext) -> bool {
    node.metrics.shards[METADATA_SHARD.index()].disk_stalled.get() > 0
}

impl DiskWatchdog {
    fn check(&mut self) {
        let drives = self.node.drives.listed();
        let mut probes = Vec::new();
        for drive in &drives {
            let lag = drive.probe().map(|probe| probe.end_round());
            probes.extend(lag.filter(|_| !drive.is_unused()));
        }
        self.findings.publish(&self.node, &drives);
        let Some(image) = self.node.metrics.image().filter(|_| self.node.is_ready()) else {
            return;
        };
        let lag = self.node.disk_lag.end_round(&probes);
        let is_stalled = (lag >= STALLED_ROUNDS || self.rounds_stalled.is_some())
            && self.is_outrun_by_most(&image);
        if is_stalled != self.rounds_stalled.is_some() {
            self.publish(is_stalled);
        }
        self.rounds_stalled = is_stalled.then(|| self.rounds_stalled.map_or(0, |it| it + 1));
        if self.rounds_stalled.is_some_and(|rounds| rounds.is_multiple_of(STALLED_ROUNDS)) {
            match close_connections(&self.addresses, &self.sockets) {
                Ok(connections) => tracing::debug!(connections, "closed client connections"),
                Err(error) => tracing::warn!(%error, "failed to close client connections"),
            }
        }
    }

    /// Only brokers count: dedicated controllers write little, and could take no clients.
    fn is_outrun_by_most(&self, image: &Image) -> bool {
        let others = || image.live_nodes().map(|(id, _)| id).filter(|id| **id != image.node);
        2 * others().filter(|node| self.node.disk_lag.is_outrun_by(**node)).count()
            > others().count()
    }

    fn publish(&self, is_stalled: bool) {
        let (node, id) = (&self.node, self.node.node_id().0.to_string());
        node.metrics.shards[METADATA_SHARD.index()].disk_stalled.set(u64::from(is_stalled));
        if is_stalled {
            let message = format!(
                "writes on node {id} have not completed for {:?}; it sends its clients to other \
                 nodes until they do; check its drives and the kernel log",
                DiskLag::ROUND * STALLED_ROUNDS as u32
            );
            tracing::error!("{message}");
            node.problems.report(STALLED_DISKS, &id, message);
        } else {
            tracing::info!("writes complete again; this node returns to the cluster");
            node.problems.clear(STALLED_DISKS, &id);
        }
    }
}
