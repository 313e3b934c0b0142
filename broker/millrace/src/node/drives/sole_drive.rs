//! Stops a node whose only drive was removed, unmounted or replaced; one task on shard 0.
//!
//! Writes to the open WAL would still succeed, and acknowledge records that no restart can find.

use std::io::ErrorKind;
use std::sync::Arc;

use context::{NodeContext, data_dir};
use runtime::fs;
use runtime::task::{self, Class};
use runtime::time::sleep;

use super::monitor::CHECK_INTERVAL;

/// Starts the checks, once the directory has its identity.
pub(in crate::node) async fn watch_sole_drive(node: Arc<NodeContext>) {
    let wal = data_dir::stream_dir(&node.config.data_dir, 0);
    let mut first = fs::inode(&wal).await.ok();
    let watch = async move {
        let identity = node.config.data_dir.join(data_dir::META_PROPERTIES);
        // A drive that returns other errors also fails the WAL's writes.
        let gone = loop {
            match fs::inode(&wal).await {
                Ok(inode) if inode != *first.get_or_insert(inode) => break wal,
                Err(error) if error.kind() == ErrorKind::NotFound => break wal,
                Ok(_) | Err(_) => {}
            }
            if !fs::exists(&identity).await.unwrap_or(true) {
                break identity;
            }
            sleep(CHECK_INTERVAL).await;
        };
        node.fail(format!(
            "{} is gone: the log directory was removed or unmounted. Mount it again, or replace \
             it like a dead disk",
            gone.display()
        ));
        runtime::shards::fail_stop("the log directory is gone");
    };
    task::spawn(Class::Latency, watch).detach();
}
