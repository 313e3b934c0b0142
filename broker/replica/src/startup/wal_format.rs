//! Switches a shard's WAL to packed frames once the cluster can no longer be rolled back.

use std::time::Duration;

use context::Images;
use local_store::wal::Wal;
use metadata::FormatVersion;
use runtime::time::sleep;

const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Returns once the WAL packs its frames.
pub async fn upgrade_wal(images: &Images, wal: &Wal) {
    while images.current().format_version() < FormatVersion::V12 {
        images.next().await;
    }
    while let Err(error) = wal.pack_frames().await {
        tracing::debug!(%error, "failed to switch the WAL to packed frames; will retry");
        sleep(RETRY_AFTER).await;
    }
}
