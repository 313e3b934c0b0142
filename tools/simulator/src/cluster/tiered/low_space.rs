//! Scenario on a site: another program fills one node's drive, whose topics keep everything locally.

use std::time::Duration;

use runtime::time::sleep;

use super::rollback::KEEP_ALL;
use super::site::{Site, Written};
use super::store::Weather;
use super::workload::LATEST_TIERED;

/// The default for a large volume.
const RESERVE_BYTES: u64 = 256 << 20;
/// A segment of a site has no more.
const SEGMENT_BATCHES_MAX: i64 = 8;
/// Longer than several rounds of releases.
const OBSERVATION: Duration = Duration::from_secs(4);

/// The oldest segments go first, no more than needed, and none that the store has not confirmed.
pub async fn fill_a_drive(site: &Site, nth_node: usize) -> Result<(), String> {
    let mut topics = [("old", Written::new()), ("new", Written::new())];
    for (topic, written) in &mut topics {
        site.create(topic, KEEP_ALL).await?;
        while written.len() < 40 {
            site.write(topic, written).await?;
        }
        site.reach(topic, LATEST_TIERED, written.len() as i64 - SEGMENT_BATCHES_MAX).await?;
    }
    sleep(OBSERVATION).await;
    let node = &site.nodes[nth_node % site.nodes.len()];
    let leave_free =
        |bytes| node.with_disk(|disk| disk.faults_mut().capacity = disk.used() + bytes);
    let segments = |topic| node.with_disk(|disk| disk.files(&format!("*/{topic}-0/*.log")).len());
    let local = || [segments("old"), segments("new")];
    let [old, new] = local();

    // Releases begin below the reserve and an eighth of the capacity, which includes the free bytes.
    let just_too_few = || (8 * (RESERVE_BYTES - 1_000) + node.with_disk(|disk| disk.used())) / 7;
    let has_released = || {
        let has_released = local() != [old, new];
        // The program also takes what the node frees otherwise, such as a checkpoint's journal.
        if !has_released {
            leave_free(just_too_few());
        }
        has_released
    };
    site.wait_until("a segment is released", has_released).await?;
    sleep(OBSERVATION).await;
    let kept = local();
    // The release itself makes the checkpoint's journal grow.
    if kept[0] + 2 < old || kept[1] < new || site.has_full_disk() {
        return Err(format!("a lack of 1,000 bytes left {kept:?} of {:?} segments", [old, new]));
    }

    site.store.state().weather = Weather::Down;
    leave_free(RESERVE_BYTES / 8);
    site.wait_until("the disk is full", || site.has_full_disk()).await?;
    sleep(OBSERVATION).await;
    if local() != kept {
        return Err("segments were released while the object store was down".to_owned());
    }
    site.store.state().weather = Weather::Healthy;
    site.wait_until("all closed segments are released", || local().iter().all(|it| *it <= 1))
        .await?;
    for (topic, written) in &topics {
        site.read(topic, written).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use runtime::Mutant;
    use runtime::sim::World;

    use super::*;
    use crate::failover::mutants::assert_caught;

    fn fill(nodes: usize, nth_node: usize) {
        let world = World::with_seed(1);
        let site = Site::new(&world, nodes, Default::default(), Duration::from_secs(2));
        let filled = world.run(async move {
            site.start();
            fill_a_drive(&site, nth_node).await
        });
        assert_eq!(filled, Ok(()), "node {nth_node} of {nodes}");
    }

    /// Each topic has a follower on at least one of the two filled nodes of the cluster.
    #[test]
    fn a_nearly_full_drive_releases_its_oldest_confirmed_segments() {
        fill(1, 0);
        fill(3, 0);
        fill(3, 1);
        assert_caught(Mutant::LowSpaceSkipsReadingBack, "store was down", || fill(1, 0));
    }
}
