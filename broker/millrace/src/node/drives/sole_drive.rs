//! Stops a node whose only drive was removed, unmounted or replaced; one task on shard 0.
//!
//! Writes to the open WAL would still succeed, and acknowledge records that no restart can find.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use context::NodeContext;
use context::drives::ProbeFault;
use runtime::task::{self, Class};
use runtime::time::next_round;

use super::probe::DriveProbe;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts the drive's probe, once the directory has its identity.
pub(in crate::node) async fn watch_sole_drive(node: Arc<NodeContext>) -> io::Result<()> {
    let probe = DriveProbe::start(&node, &node.drives.find(None)).await?;
    let watch = async move {
        let gone = loop {
            match probe.fault() {
                Some(ProbeFault::Gone(path)) => break path,
                // Health reports the error. The node stops if it fails the WAL's writes too.
                Some(ProbeFault::Error(_)) | None => next_round(POLL_INTERVAL).await,
            }
        };
        node.fail(format!(
            "{} is gone: the log directory was removed or unmounted. Mount it again, or replace \
             it like a dead disk",
            gone.display()
        ));
        runtime::shards::fail_stop("the log directory is gone");
    };
    task::spawn(Class::Latency, watch).detach();
    Ok(())
}
