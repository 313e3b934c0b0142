//! The batches that were lost with a destroyed drive, so that checks excuse only those.

use super::stored::Stored;
use super::{Cluster, TopicPartition};
use runtime::time::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// How long a running node may take to report that a drive is gone. Its open files still work, so
/// only the drive's probe finds out. The probe and its monitor each run every 250 ms, on timers
/// that may run 30 % slow, and the announcement must then reach the leader.
const DETECTION_TIME: Duration = Duration::from_secs(1);

/// A drive that a fault has destroyed.
pub struct DestroyedDrive {
    node: usize,
    destroyed_at: Instant,
    /// A node that was down finds the drive missing when it starts, before it joins any ISR.
    was_running: bool,
    /// The base offsets of the valid batches that only this drive of the node had in segments.
    batches: BTreeMap<TopicPartition, BTreeSet<i64>>,
}

impl DestroyedDrive {
    /// Deletes the drive `dir` of node `index`.
    pub fn destroy(cluster: &Cluster, index: usize, dir: &Path) -> DestroyedDrive {
        let (node, partitions) = (&cluster.nodes[index], cluster.partitions.borrow().clone());
        let mut batches: BTreeMap<TopicPartition, BTreeSet<i64>> =
            partitions.iter().map(|at| (at.clone(), Stored::read(node, at).batches)).collect();
        node.with_disk(|disk| disk.delete(dir)).expect("the drive is mounted");
        for (at, lost) in &mut batches {
            let remaining = Stored::read(node, at).batches;
            lost.retain(|base_offset| !remaining.contains(base_offset));
        }
        let was_running = node.is_running();
        DestroyedDrive { node: index, destroyed_at: Instant::now(), was_running, batches }
    }

    /// Whether `node` lost the batch at `offset` with this drive, and could not know at `time`.
    pub fn excuses(&self, at: &TopicPartition, node: usize, offset: i64, time: Instant) -> bool {
        let detection_time = if self.was_running { DETECTION_TIME } else { Duration::ZERO };
        self.node == node
            && self.destroyed_at + detection_time > time
            && self.batches.get(at).is_some_and(|lost| lost.contains(&offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 4 loses offset 303 at 5,000 ms, and is last seen outside the ISR at `out_ms`.
    fn is_excused(was_running: bool, offset: i64, out_ms: u64) -> bool {
        let time = |ms| Instant::from_nanos(0) + Duration::from_millis(ms);
        let at: TopicPartition = ("t".to_owned(), 0);
        let batches = BTreeMap::from([(at.clone(), BTreeSet::from([303]))]);
        let drive = DestroyedDrive { node: 4, destroyed_at: time(5_000), was_running, batches };
        drive.excuses(&at, 4, offset, time(out_ms))
    }

    #[test]
    fn a_running_node_is_excused_until_it_can_detect_the_loss() {
        assert!(is_excused(true, 303, 5_050));
        assert!(!is_excused(true, 303, 6_000));
        assert!(!is_excused(true, 304, 5_050));
    }

    #[test]
    fn a_node_that_was_down_is_excused_only_for_an_earlier_join() {
        assert!(is_excused(false, 303, 4_950));
        assert!(!is_excused(false, 303, 5_050));
    }
}
