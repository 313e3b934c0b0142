//! Searches the disks and the object store for erased values.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use runtime::time::{Instant, sleep};

use super::marks::{Mark, marks_in};
use crate::cluster::Cluster;
use crate::cluster::plan::Plan;
use crate::cluster::properties::{DELETE_DELAY_MS, RETENTION_CHECK_MS};

/// For the checkpoints, rewrites and zeros themselves.
const WORK_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The time that `docs/operate/erasure.md` states.
pub fn stated_time(plan: &Plan) -> Duration {
    let period_ms = RETENTION_CHECK_MS.max(plan.checkpoint_ms);
    Duration::from_millis(2 * period_ms + DELETE_DELAY_MS) + WORK_TIME
}

/// Fails if a disk still has one of the `erased` values after the stated time.
pub async fn wait_until_erased(cluster: &Cluster, erased: &BTreeSet<Mark>) -> Result<(), String> {
    let (began, time) = (Instant::now(), stated_time(&cluster.plan));
    while let Some(place) = find_on_disks(cluster, erased) {
        if began.elapsed() > time {
            return Err(format!("after {time:?}, {place}"));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Describes the first file that has one of these values.
pub fn find_on_disks(cluster: &Cluster, marks: &BTreeSet<Mark>) -> Option<String> {
    let find = |content: &[u8]| marks_in(content).find(|mark| marks.contains(mark));
    cluster.nodes.iter().enumerate().find_map(|(index, node)| {
        node.with_disk(|disk| {
            let mut files = disk.files("").into_iter().filter(|path| !is_left_to_operator(path));
            files.find_map(|path| {
                let mark = disk.inspect(&path, find)??;
                Some(format!("{} on node {index} has the erased value {mark}", path.display()))
            })
        })
    })
}

/// Describes the first object that has one of these values.
pub fn find_in_store(cluster: &Cluster, marks: &BTreeSet<Mark>) -> Option<String> {
    cluster.store.state().objects.iter().find_map(|(key, bytes)| {
        let mark = marks_in(bytes).find(|mark| marks.contains(mark))?;
        Some(format!("the object {key} has the erased value {mark}"))
    })
}

fn is_left_to_operator(path: &Path) -> bool {
    let path = path.to_string_lossy();
    path.contains("-stray/") && !path.contains("-unconfirmed-stray/")
}
