//! Publishes this node's limit on partition replicas in the metadata log.
//!
//! Runs on the metadata shard of a cluster node, once per start. The limit is not part of the
//! registration, because a node may register long before format version 5 is finalized.

use std::rc::Rc;
use std::time::Duration;

use context::Images;
use metadata::{CapacityRecord, FormatVersion, Image};
use runtime::time::sleep;

use crate::metadata_writer::{Change, MetadataWriter};

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Returns once the metadata has this node's limit.
pub async fn publish(images: Images, writer: Rc<MetadataWriter>) {
    while images.current().format_version() < FormatVersion::V5 {
        images.next().await;
    }
    while CapacityRecord::unpublished(&images.current()).is_some() {
        let publish = |image: &Image| Change {
            records: Vec::from_iter(CapacityRecord::unpublished(image)),
            response: (),
        };
        match writer.change_metadata(publish).await {
            Ok(()) => return,
            Err(error) => tracing::debug!(%error, "failed to publish the partition limit"),
        }
        sleep(RETRY_AFTER).await;
    }
}
