//! Scenario on a site: purges of trims within a batch, while nodes crash and the store fails.
//!
//! At every moment, a restore has the present records. After a purge that has succeeded, no object has
//! a deleted one, and every replica can serve the rest. So can a replica that has missed the purge and
//! then continues the partition.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use record::BatchBuilder;
use runtime::sim::World;
use runtime::time::{sleep, timeout};

use super::backup;
use super::lost_majority::recover;
use super::restore::restore;
use super::rollback::KEEP_ALL;
use super::site::{Site, Written};
use super::store::Weather;
use super::workload::EARLIEST_LOCAL;

const SECRET: &[u8] = b"passport-number";
const TOPICS: [&str; 2] = ["backed-up", "tiered"];
const EARLIEST: i64 = -2;
const INTERRUPTIONS: usize = 4;
/// Longer than any request to a slow store.
const SETTLING_TIME: Duration = Duration::from_secs(20);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub async fn erase_within_a_batch(world: &World, site: &Site) -> Result<(), String> {
    site.create_with(TOPICS[0], &[(config::BACKUP_KEY, "5000"), ("retention.ms", "-1")]).await?;
    site.create(TOPICS[1], if world.random_below(2) == 0 { 0 } else { KEEP_ALL }).await?;
    site.set(TOPICS[1], config::BACKUP_KEY, "5000").await?;
    for topic in TOPICS {
        let present = upload_and_trim(site, topic).await?;
        let purge = Box::pin(purge_under_faults(world, site, topic));
        match select(purge, Box::pin(keep_restoring(site, topic, &present))).await {
            Either::Left((outcome, _)) | Either::Right((outcome, _)) => outcome?,
        }

        let has_secret = |bytes: &Bytes| bytes.windows(SECRET.len()).any(|it| it == SECRET);
        let left = site.store.state().objects.clone().into_iter().find(|it| has_secret(&it.1));
        if let Some((key, _)) = left {
            return Err(format!("a purge of {topic} has left a deleted record in {key}"));
        }
        for index in 0..site.nodes.len() {
            restart(site, index).await;
            site.read(topic, &present).await?;
        }
    }
    Ok(())
}

/// Purges records that only the store has, and continues from disks that know nothing of that.
pub async fn purge_then_fork(world: &World, site: &Site) -> Result<(), String> {
    let topic = "forked";
    site.create(topic, 0).await?;
    site.write(topic, &mut Written::new()).await?;
    let offset = append_secrets(site, topic, 2).await?;
    let mut present = Written::new();
    site.write(topic, &mut present).await?;
    let last = present.keys().next_back().expect("a write has batches");
    site.reach(topic, EARLIEST_LOCAL, last + 1).await?;
    sleep(SETTLING_TIME).await;

    let snapshot = site.back_up();
    let loses_majority = site.nodes.len() > 1 && world.random_below(2) == 0;
    if loses_majority {
        site.nodes[0].kill();
    }
    // The second purge copies the copy.
    for secrets in 1..=1 + world.random_below(2) as i64 {
        site.trim(topic, offset + secrets).await?;
        site.purge(topic).await?;
    }
    sleep(SETTLING_TIME).await;
    site.kill().await;

    if loses_majority {
        site.start_node(0);
        recover(world, site).await?;
    } else {
        site.put_back(&snapshot);
        site.start();
        site.wait_until("a conflict is reported", || site.reports("store-conflict")).await?;
        site.confirm(true).await?;
    }
    site.read(topic, &present).await?;
    site.reach(topic, EARLIEST, offset + 1).await?;
    let is_restorable = || backup::holds(&site.store.state().objects, topic, &present);
    site.wait_until("a restore has the records that a purge has copied", is_restorable).await
}

/// Appends one batch of so many secrets and another record. Returns its offset.
async fn append_secrets(site: &Site, topic: &str, count: usize) -> Result<i64, String> {
    let mut batch = BatchBuilder::new();
    for value in std::iter::repeat_n(SECRET, count).chain([&b"present"[..]]) {
        batch.push(1_000, None, Some(value), &[]).expect("it is small");
    }
    site.append(topic, Bytes::copy_from_slice(batch.finish().expect("it has records"))).await
}

/// Returns the batches after the one in which the log now starts.
async fn upload_and_trim(site: &Site, topic: &str) -> Result<Written, String> {
    site.write(topic, &mut Written::new()).await?;
    let offset = append_secrets(site, topic, 1).await?;

    let mut present = Written::new();
    site.write(topic, &mut present).await?;
    let is_uploaded = || backup::holds(&site.store.state().objects, topic, &present);
    site.wait_until("the records are uploaded", is_uploaded).await?;
    site.trim(topic, offset + 1).await?;

    // The command asks for a manifest first. A restore from an older one expects the deleted records.
    let is_dated = || {
        let restored = restore(&site.store.state().objects, &(topic.to_owned(), 0), false);
        restored.is_ok_and(|it| it.offsets.start > offset)
    };
    site.wait_until("a manifest has the trim", is_dated).await?;
    Ok(present)
}

async fn purge_under_faults(world: &World, site: &Site, topic: &str) -> Result<(), String> {
    for _ in 0..INTERRUPTIONS {
        let weather = [Weather::Flaky, Weather::Slow, Weather::Corrupting];
        site.store.state().weather = weather[world.random_below(3) as usize];
        let _ = timeout(Duration::from_millis(world.random_below(20_000)), site.purge(topic)).await;
        restart(site, world.random_below(site.nodes.len() as u64) as usize).await;
    }

    // No purge can know of a write that is still on its way.
    site.store.state().weather = Weather::Healthy;
    sleep(SETTLING_TIME).await;
    let late = std::mem::take(&mut site.store.state().late);
    site.store.state().objects.extend(late);
    site.purge(topic).await
}

async fn restart(site: &Site, index: usize) {
    site.nodes[index].kill();
    site.nodes[index].ended().await;
    site.start_node(index);
}

async fn keep_restoring(site: &Site, topic: &str, present: &Written) -> Result<(), String> {
    let mut checked = None;
    loop {
        let objects = site.store.state().objects.clone();
        if checked.as_ref() != Some(&objects) && !backup::holds(&objects, topic, present) {
            return Err(format!("a purge has cost present records of {topic}"));
        }
        checked = Some(objects);
        sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::super::Store;
    use super::*;

    /// Runs a scenario with so many seeds, in turn on three nodes and on one.
    fn run(
        seeds: u64,
        scenario: impl AsyncFn(&World, &Site) -> Result<(), String> + Copy + 'static,
    ) {
        for seed in 1..=seeds {
            let world = World::with_seed(seed);
            let nodes = 1 + 2 * (seed as usize % 2);
            let site = Site::new(&world, nodes, Store::default(), Duration::from_secs(2));
            let inner = world.clone();
            let outcome = world.run(async move {
                site.start();
                scenario(&inner, &site).await
            });
            assert_eq!(outcome, Ok(()), "seed {seed}");
        }
    }

    #[test]
    fn an_interrupted_purge_costs_no_present_record_and_the_next_one_erases_the_rest() {
        run(8, erase_within_a_batch);
    }

    /// Uploads one batch of `t`, and deletes its first record.
    async fn trim_the_only_upload(site: &Site) -> Result<(), String> {
        site.create_with("t", &[(config::BACKUP_KEY, "5000"), ("retention.ms", "-1")]).await?;
        let offset = append_secrets(site, "t", 1).await?;
        site.wait_until("the batch is uploaded", || uploads(site) == 1).await?;
        site.trim("t", offset + 1).await
    }

    fn uploads(site: &Site) -> usize {
        let state = site.store.state();
        state
            .objects
            .keys()
            .filter(|it| it.contains("/segments/") && it.ends_with("/index"))
            .count()
    }

    async fn wait_for_reason(site: &Site, reason: &str) -> Result<(), String> {
        let is_named = |error: &str| error.starts_with("t-0: ") && error.contains(reason);
        site.purge_until("t", |error| error.is_some_and(is_named)).await
    }

    async fn purge_without_deletions(_: &World, site: &Site) -> Result<(), String> {
        trim_the_only_upload(site).await?;
        site.store.state().keeps_uploads = true;
        wait_for_reason(site, "the deletion is denied").await?;
        assert!(timeout(2 * SETTLING_TIME, site.purge("t")).await.is_err());
        assert_eq!(uploads(site), 2);

        site.store.state().keeps_uploads = false;
        site.purge("t").await?;
        assert_eq!(uploads(site), 1);
        Ok(())
    }

    async fn purge_in_a_full_store(_: &World, site: &Site) -> Result<(), String> {
        trim_the_only_upload(site).await?;
        site.store.state().is_full = true;
        wait_for_reason(site, "the store is full").await
    }

    #[test]
    fn a_purge_that_cannot_delete_writes_one_copy_and_names_the_reason() {
        run(2, purge_without_deletions);
    }

    #[test]
    fn a_purge_that_cannot_write_names_the_error_of_the_store() {
        run(2, purge_in_a_full_store);
    }

    #[test]
    fn a_history_that_has_missed_a_purge_continues_with_its_copy() {
        run(10, purge_then_fork);
    }
}
