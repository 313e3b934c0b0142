//! Stops a node whose only drive was removed or unmounted; one task on shard 0.
//!
//! Writes to the open WAL would still succeed, and acknowledge records that no restart can find.

use std::sync::Arc;

use context::{NodeContext, data_dir};
use runtime::task::{self, Class};
use runtime::time::sleep;

use super::monitor::CHECK_INTERVAL;

/// Starts the checks, once the directory has its identity.
pub(in crate::node) fn watch_sole_drive(node: Arc<NodeContext>) {
    let watch = async move {
        let identity = node.config.data_dir.join(data_dir::META_PROPERTIES);
        // A drive that returns errors also fails the WAL's writes.
        while runtime::fs::exists(&identity).await.unwrap_or(true) {
            sleep(CHECK_INTERVAL).await;
        }
        node.fail(format!(
            "{} is gone: the log directory was removed or unmounted. Mount it again, or replace \
             it like a dead disk",
            identity.display()
        ));
        runtime::shards::fail_stop("the log directory is gone");
    };
    task::spawn(Class::Latency, watch).detach();
}
