//! Keeps the replicas of pinned topics in the order of their racks, and partitions in groups of
//! their topic's class.
//!
//! Lives on: the metadata shard of every node; acts where that node leads the metadata group,
//! whatever the balancer's mode. `controller::follow_pins` has the rules.

use std::rc::Rc;
use std::time::Duration;

use controller::{PinProgress, follow_pins};
use runtime::task::compute;
use runtime::time::next_round;

use crate::metadata_writer::MetadataWriter;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs as long as the metadata shard.
pub(crate) async fn run_pin_loop(writer: Rc<MetadataWriter>) {
    // The metadata index at which every pin was followed.
    let mut settled = None;
    loop {
        next_round(CHECK_INTERVAL).await;
        let image = writer.latest();
        let index = image.index;
        let has_work = image.pinned_topics().chain(image.topics_changing_class()).next().is_some();
        if !has_work || settled == Some(index) || !writer.leads_metadata() {
            continue;
        }
        // The write lock is taken only if there is something to write.
        let PinProgress { begun, waiting } = compute(move || follow_pins(&image).response).await;
        if begun == 0 {
            settled = (waiting == 0).then_some(index);
            continue;
        }
        match writer.change_metadata_off_shard(follow_pins).await {
            Ok(PinProgress { begun, waiting }) => {
                tracing::info!(begun, waiting, "moving leaders to their pinned racks or classes");
            }
            Err(error) => tracing::debug!(%error, "failed to move pinned leaders; will retry"),
        }
    }
}
