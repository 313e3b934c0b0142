//! Scenario at the end of a run, on nodes of its own: the nodes or their store go back in time, a
//! clone starts beside a node, or a drive fills. No last copy of a record is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use runtime::time::sleep;

use super::forks::{self, Fork};
use super::site::{Site, Written};
use super::store::{Store, Weather};
use super::workload::{EARLIEST_LOCAL, LATEST_TIERED};
use crate::cluster::Cluster;
use crate::cluster::features::Feature;

/// Longer than a probation, a round of the catalog and a few retries together.
const SETTLING_TIME: Duration = Duration::from_secs(20);
/// With the longer one, a backup of a running node may still have the newest claim.
const TASK_INTERVALS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(600)];
pub const KEEP_ALL: i64 = -2;

type Objects = BTreeMap<String, Bytes>;

/// Ends the run's own nodes, so nothing may follow it.
pub async fn go_back_in_time(cluster: &Cluster) -> Result<(), String> {
    if !cluster.has(Feature::Rollback) {
        return Ok(());
    }
    // Nodes that are put back forget their votes.
    raft_group::observer::observe(None);
    cluster.nodes.iter().for_each(|node| node.kill());
    let site = |nodes, store| {
        Site::new(&cluster.world, nodes, store, TASK_INTERVALS[cluster.below(2) as usize])
    };
    let (accident, store) = (cluster.below(4), Store::default());
    // A clone of a cluster would need the addresses of the original.
    let original = site(if accident == 0 { 1 } else { 1 + 2 * cluster.below(2) as usize }, store);
    original.start();
    match accident {
        0 => start_a_clone(cluster, &original, &site(1, original.store.clone())).await,
        1 => put_the_nodes_back(cluster, &original).await,
        2 => put_the_store_back(cluster, &original).await,
        _ => {
            cluster.mark("a drive with uploaded segments became nearly full");
            super::low_space::fill_a_drive(&original, cluster.below(3) as usize).await
        }
    }?;
    original.kill().await;
    if cluster.has(Feature::RestorePoints) {
        cluster.mark("restore points were checked after their offsets were used again");
        let nth = cluster.plan.choice("fork", Fork::ALL.len() as u64);
        forks::run(&cluster.world, Fork::ALL[nth as usize]).await?;
    }
    if cluster.plan.choice("purge", 2) == 0 {
        let purged =
            Site::new(&cluster.world, original.nodes.len(), Store::default(), TASK_INTERVALS[0]);
        purged.start();
        cluster.mark("a purge of a trim within a batch was interrupted");
        super::purge::erase_within_a_batch(&cluster.world, &purged).await?;
        super::purge::purge_then_fork(&cluster.world, &purged).await?;
        purged.kill().await;
    }
    if cluster.plan.choice("grace period", 4) > 0 {
        return Ok(());
    }
    let trimmed =
        Site::new(&cluster.world, original.nodes.len(), Store::default(), TASK_INTERVALS[0]);
    trimmed.start();
    cluster.mark("trimmed records stayed in the object store for the grace period");
    super::grace::outlive_a_trim(&trimmed).await
}

async fn write_cold(site: &Site, topic: &str, written: &mut Written) -> Result<(), String> {
    site.write(topic, written).await?;
    site.reach(topic, EARLIEST_LOCAL, end_of(written)).await
}

fn end_of(written: &Written) -> i64 {
    written.keys().next_back().map_or(0, |last| last + 1)
}

/// Gives the nodes time to do harm, with a store that may be flaky at first.
async fn settle(cluster: &Cluster, site: &Site) {
    for weather in [[Weather::Healthy, Weather::Flaky][cluster.below(2) as usize], Weather::Healthy]
    {
        site.store.state().weather = weather;
        sleep(SETTLING_TIME).await;
    }
}

/// Fails if one of the objects whose keys contain `part` is gone or has changed.
fn are_kept(site: &Site, objects: &Objects, part: &str, by: &str) -> Result<(), String> {
    let now = &site.store.state().objects;
    match objects.iter().find(|(key, bytes)| key.contains(part) && now.get(*key) != Some(bytes)) {
        Some((key, _)) => Err(format!("{by} deleted or overwrote {key}")),
        None => Ok(()),
    }
}

async fn start_a_clone(cluster: &Cluster, original: &Site, clone: &Site) -> Result<(), String> {
    let mut written = Written::new();
    original.create("t", 0).await?;
    write_cold(original, "t", &mut written).await?;
    sleep(Duration::from_millis(cluster.below(10_000))).await;
    clone.put_back(&original.back_up());
    let before = original.store.state().objects.clone();
    clone.start();
    clone.delete("t").await?;
    sleep(SETTLING_TIME).await;
    are_kept(original, &before, "/segments/", "a clone")?;
    clone.wait_until("the clone reports a conflict", || clone.reports("store-conflict")).await?;
    write_cold(original, "t", &mut written).await?;
    cluster.mark("a clone started beside the original");
    original.read("t", &written).await
}

async fn put_the_nodes_back(cluster: &Cluster, site: &Site) -> Result<(), String> {
    let mut written = Written::new();
    site.create("t", 0).await?;
    write_cold(site, "t", &mut written).await?;
    let mut backed_up = Written::new();
    if cluster.has(Feature::Backup) {
        site.create_with("b", &[(config::BACKUP_KEY, "0"), ("retention.ms", "-1")]).await?;
        site.write("b", &mut backed_up).await?;
    }
    sleep(Duration::from_millis(cluster.below(10_000))).await;
    let (restarts, adds_a_topic) = (cluster.below(2) == 0, cluster.below(2) == 0);
    let backups = site.back_up();
    if restarts {
        site.kill().await;
        site.start();
    }
    write_cold(site, "t", &mut written.clone()).await?;
    if cluster.has(Feature::Backup) {
        site.write("b", &mut Written::new()).await?;
    }
    if adds_a_topic {
        site.create("newer", 0).await?;
        write_cold(site, "newer", &mut Written::new()).await?;
    }
    sleep(SETTLING_TIME).await;
    site.kill().await;
    let before = site.store.state().objects.clone();

    site.put_back(&backups);
    site.start();
    // Other records get the same offsets.
    site.write("t", &mut written).await?;
    if cluster.has(Feature::Backup) {
        site.write("b", &mut backed_up).await?;
    }
    settle(cluster, site).await;
    let must_notice = restarts || adds_a_topic;
    are_kept(site, &before, if must_notice { "" } else { "/segments/" }, "a backup")?;
    if must_notice && !site.reports("store-conflict") {
        return Err("a backup reports no conflict".to_owned());
    }
    site.confirm(true).await?;
    write_cold(site, "t", &mut written).await?;
    settle(cluster, site).await;
    are_kept(site, &before, "/segments/", "a backup that took the store over")?;
    let is_reported = || site.reports("unknown-objects") && !site.reports("store-conflict");
    site.wait_until("only the unknown objects are reported", is_reported).await?;
    let is_backed_up = || super::backup::holds(&site.store.state().objects, "b", &backed_up);
    site.wait_until("the backup has this history's records", is_backed_up).await?;
    cluster.mark("tiered nodes were put back to a backup");
    site.read("t", &written).await
}

async fn put_the_store_back(cluster: &Cluster, site: &Site) -> Result<(), String> {
    let (mut written, mut snapshots) = (Written::new(), vec![Objects::new()]);
    site.create("t", KEEP_ALL).await?;
    for _ in 0..2 {
        let end = end_of(&written);
        site.write("t", &mut written).await?;
        site.reach("t", LATEST_TIERED, end).await?;
        snapshots.push(site.store.state().objects.clone());
        sleep(Duration::from_millis(cluster.below(10_000))).await;
    }
    site.store.state().objects = snapshots.swap_remove(cluster.below(2) as usize);
    site.set("t", "local.retention.bytes", "0").await?;
    settle(cluster, site).await;
    site.confirm(false).await?;
    site.reach("t", EARLIEST_LOCAL, end_of(&written)).await?;
    site.kill().await;
    site.start();
    cluster.mark("the object store was put back or emptied");
    site.read("t", &written).await?;
    restart_with_a_full_store(cluster, site).await
}

async fn restart_with_a_full_store(cluster: &Cluster, site: &Site) -> Result<(), String> {
    site.kill().await;
    site.store.state().is_full = true;
    let before = site.store.state().objects.clone();
    site.start();
    site.delete("t").await?;
    sleep(SETTLING_TIME).await;
    are_kept(site, &before, "/segments/", "a node that could not announce itself")?;
    site.confirm(false).await?;
    let is_freed = || !site.store.state().objects.keys().any(|key| key.contains("/segments/"));
    site.wait_until("the deleted topic has left the full store", is_freed).await?;
    cluster.mark("nodes started with a full object store");
    Ok(())
}

#[cfg(test)]
mod tests {
    use runtime::sim::World;

    use super::*;

    /// The node has just read the identity object each time.
    async fn unmount_during_checks(site: &Site) -> Result<(), String> {
        let mut written = Written::new();
        site.create("t", 0).await?;
        write_cold(site, "t", &mut written).await?;

        // Not only the steward's check lists the claims.
        for _ in 0..3 {
            sleep(SETTLING_TIME).await;
            site.store.state().unmounts_at_claims = true;
            site.wait_until("the store is missed", || site.reports("store-failing")).await?;
            site.store.state().is_unmounted = false;
        }

        sleep(SETTLING_TIME).await;
        if site.reports("store-conflict") {
            return Err("the owner takes itself for a clone".to_owned());
        }
        write_cold(site, "t", &mut written).await
    }

    #[test]
    fn a_store_that_was_unmounted_during_a_check_of_the_claims_keeps_its_owner() {
        for seed in 1..=3 {
            let world = World::with_seed(seed);
            let site = Site::new(&world, 1, Store::default(), TASK_INTERVALS[0]);
            let outcome = world.run(async move {
                site.start();
                unmount_during_checks(&site).await
            });
            assert_eq!(outcome, Ok(()), "seed {seed}");
        }
    }
}
