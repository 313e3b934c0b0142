//! Check: a partition's log start offset and high watermark never decrease, whichever node leads.
//!
//! The monitor never goes back to an older leader epoch, so a deposed leader's stale offsets are
//! not compared with its successor's.

use super::client::Client;
use super::partition_view::{EARLIEST, LATEST, PartitionView};
use super::{Cluster, TopicPartition};
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

const POLL_INTERVAL_MS_MAX: u64 = 600;

/// Polls the partition's leaders until the task is dropped.
pub async fn monitor(cluster: Rc<Cluster>, at: TopicPartition) {
    let mut client = Client::new(&cluster);
    // Each with its highest value so far and the leader epoch that reported it.
    let mut offsets = [("log start offset", EARLIEST, 0, -1), ("high watermark", LATEST, 0, -1)];
    loop {
        let view = PartitionView::from_leader(&mut client, &at).await;
        for (name, timestamp, highest, epoch) in &mut offsets {
            if view.leader_epoch < *epoch {
                client.forget_leaders();
                break;
            }
            let Some(offset) = view.offset(&mut client, &at, *timestamp).await else {
                client.forget_leaders();
                break;
            };
            if offset < *highest {
                return cluster.violation(format!(
                    "the {name} of {at:?} went back from {highest} in epoch {epoch} to {offset} \
                     in epoch {}",
                    view.leader_epoch
                ));
            }
            if *highest > 0 && view.leader_epoch > *epoch {
                cluster.mark(match *timestamp {
                    EARLIEST => "a log start offset was compared across leaders",
                    _ => "a high watermark was compared across leaders",
                });
            }
            (*highest, *epoch) = (offset, view.leader_epoch);
        }
        sleep(Duration::from_millis(cluster.below(POLL_INTERVAL_MS_MAX))).await;
    }
}
