//! Scenarios on a site: trimmed records stay in the store for the grace period and no longer, and a
//! backup that is slower than compaction ends.

use std::time::Duration;

use protocol::store::{LIVE, OPERATION, PURGE, RESOURCE_TYPE, WITHIN};
use runtime::time::{Instant, sleep};

use super::backup;
use super::site::{Site, Written};
use super::store::Weather;

const BROKER_RESOURCE: i8 = 4;
const GRACE: Duration = Duration::from_secs(60);
/// The time between two restarts of all nodes, which is much shorter.
const UPTIME: Duration = Duration::from_secs(25);
/// The thinning of the manifests, and a restart.
const LATENESS_MAX: Duration = Duration::from_secs(60);
/// A restart, and the probation of the nodes.
const DATING_TIME_MAX: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const TOPICS: [&str; 2] = ["backed-up", "tiered"];

fn parts(site: &Site) -> Vec<String> {
    site.store.state().objects.keys().filter(|key| key.ends_with(".log")).cloned().collect()
}

fn newest_manifest(site: &Site) -> Option<String> {
    site.store.state().objects.keys().rfind(|key| key.contains("/manifests/")).cloned()
}

/// Uploads records of both topics, and deletes them. Returns when the deletion began.
async fn upload_and_trim(site: &Site) -> Result<Instant, String> {
    let mut ends = Vec::new();
    for topic in TOPICS {
        let mut written = Written::new();
        site.write(topic, &mut written).await?;
        let is_uploaded = || backup::holds(&site.store.state().objects, topic, &written);
        site.wait_until("the records are uploaded", is_uploaded).await?;
        ends.push(written.keys().next_back().map_or(0, |last| last + 1));
    }
    let began = Instant::now();
    for (topic, end) in TOPICS.into_iter().zip(ends) {
        site.trim(topic, end).await?;
    }
    Ok(began)
}

/// Restarts neither shorten the grace period nor begin it again, and a purge frees a full store.
pub async fn outlive_a_trim(site: &Site) -> Result<(), String> {
    let grace_ms = GRACE.as_millis().to_string();
    site.alter(BROKER_RESOURCE, "", &[("millrace.backup.deleted.retention.ms", &grace_ms)]).await?;
    for (topic, tiering) in TOPICS.into_iter().zip(["false", "true"]) {
        let configs =
            [(config::BACKUP_KEY, "0"), ("retention.ms", "-1"), (config::TIERING_KEY, tiering)];
        site.create_with(topic, &configs).await?;
    }
    let trimmed_at = upload_and_trim(site).await?;
    let (kept, mut started_at) = (parts(site), Instant::now());
    // The grace period counts from the first restore point without the records, which a failing
    // store delays.
    let last_point = newest_manifest(site);
    let mut dated_after = Duration::ZERO;
    site.store.state().weather = Weather::Flaky;
    while !parts(site).is_empty() {
        sleep(POLL_INTERVAL).await;
        let (left, age) = (parts(site), trimmed_at.elapsed());
        if age < GRACE && left != kept || site.reports("unknown-objects") {
            return Err(format!("{age:?} after a trim, {left:?} of {kept:?} are left or unknown"));
        }
        if newest_manifest(site) == last_point {
            dated_after = age;
        }
        if dated_after > GRACE + DATING_TIME_MAX {
            return Err(format!("{age:?} after a trim, a healthy store has no newer manifest"));
        }
        if age > dated_after + GRACE + LATENESS_MAX {
            return Err(format!("{age:?} after a trim, the store still has {left:?}"));
        }
        if age > GRACE {
            site.store.state().weather = Weather::Healthy;
        }
        if started_at.elapsed() > UPTIME {
            site.kill().await;
            site.start();
            started_at = Instant::now();
        }
    }

    upload_and_trim(site).await?;
    site.store.state().is_full = true;
    for partition in TOPICS.map(|topic| format!("{topic} 0")) {
        site.alter(
            RESOURCE_TYPE,
            "",
            &[(OPERATION, PURGE), (LIVE, &partition), (WITHIN, "3600000")],
        )
        .await?;
    }
    match parts(site).first() {
        Some(part) => Err(format!("a purge of a full store has left {part}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use runtime::sim::World;
    use runtime::time::wall_clock_ms;

    use super::super::{Store, restore};
    use super::*;

    const TASK_INTERVAL: Duration = Duration::from_secs(2);
    const KEYS: u32 = 40;
    /// Far more than the upload of an idle log takes.
    const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);

    fn on_sites(scenario: impl AsyncFn(&Site) -> Result<(), String> + Copy + 'static) {
        for (seed, nodes) in [(1, 1), (2, 3), (3, 1), (4, 3)] {
            let world = World::with_seed(seed);
            let site = Site::new(&world, nodes, Store::default(), TASK_INTERVAL);
            let outcome = world.run(async move {
                site.start();
                scenario(&site).await
            });
            assert_eq!(outcome, Ok(()), "seed {seed}");
        }
    }

    #[test]
    fn trimmed_records_stay_for_the_grace_period_across_restarts_unless_they_are_purged() {
        on_sites(outlive_a_trim);
    }

    async fn write(site: &Site, key: u32, value: Option<&[u8]>) -> Result<i64, String> {
        let mut batch = record::BatchBuilder::new();
        batch.push(wall_clock_ms(), Some(&key.to_be_bytes()), value, &[]).unwrap();
        site.append("t", bytes::Bytes::copy_from_slice(batch.finish().unwrap())).await
    }

    /// Keys are replaced and deleted until a generation that was read from the compacted log is usable.
    async fn outlast_compaction(site: &Site) -> Result<(), String> {
        let configs = [
            ("cleanup.policy", "compact"),
            ("internal.segment.bytes", "4096"),
            ("max.compaction.lag.ms", "1000"),
            ("delete.retention.ms", "1"),
        ];
        site.create_with("t", &configs).await?;
        let mut history = BTreeMap::new();
        for key in 0..KEYS {
            history.insert(write(site, key, Some(&[0; 500])).await?, (key, true));
        }
        site.store.state().weather = Weather::Slow;
        site.set("t", config::BACKUP_KEY, "0").await?;
        let began = Instant::now();
        for round in 0.. {
            sleep(POLL_INTERVAL).await;
            let (key, exists) =
                if round % 8 == 0 { (round / 8 % KEYS, false) } else { (KEYS, true) };
            history.insert(write(site, key, exists.then_some(b"v")).await?, (key, exists));
            let objects = site.store.state().objects.clone();
            let is_usable = objects.iter().any(|(key, bytes)| {
                let name = key.rsplit('/').nth(1).and_then(remote_log::SegmentName::parse);
                name.and_then(|it| remote_log::BackupNote::decode(bytes, it).ok())
                    .is_some_and(|note| note.is_usable && note.compacted_end > 0)
            });
            if is_usable {
                let restored = restore::restore(&objects, &("t".to_owned(), 0), false).unwrap();
                let mut expected =
                    BTreeMap::from_iter(history.range(..restored.offsets.end).map(|it| *it.1));
                expected.retain(|_, exists| *exists);
                let expected =
                    Vec::from_iter(expected.keys().map(|key| key.to_be_bytes().to_vec()));
                assert_eq!(Vec::from_iter(restored.committed.values().into_keys()), expected);
                return Ok(());
            }
            if began.elapsed() > UPLOAD_TIMEOUT {
                break;
            }
        }
        Err("the backup never became usable".to_owned())
    }

    #[test]
    fn a_backup_that_is_slower_than_compaction_becomes_usable_and_revives_no_key() {
        on_sites(outlast_compaction);
    }
}
