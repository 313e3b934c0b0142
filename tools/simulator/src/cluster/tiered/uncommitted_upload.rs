//! A leader crashes between the last object of an upload and the commit of that upload.

use std::time::Duration;

use protocol::store::{BACKUP, OPERATION, PARTITION, RESOURCE_TYPE};
use runtime::sim::World;
use runtime::time::{sleep, timeout};

use super::site::{Site, Written};
use super::store::Store;

/// Shorter than a request to the store.
const POLL_INTERVAL: Duration = Duration::from_micros(200);
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// The keys of the indexes of all complete uploads.
fn indexes(site: &Site) -> Vec<String> {
    site.store.state().objects.keys().filter(|key| key.ends_with("/index")).cloned().collect()
}

async fn wait_for_indexes(site: &Site, is_met: impl Fn(&[String]) -> bool) -> Result<(), String> {
    let wait = async {
        while !is_met(&indexes(site)) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(STEP_TIMEOUT, wait).await.map_err(|_| format!("the store keeps {:?}", indexes(site)))
}

async fn crash_before_commit(site: &Site) -> Result<(), String> {
    let mut written = Written::new();
    let never = i64::MAX.to_string();
    let configs = [(config::TIERING_KEY, "true"), ("retention.ms", "-1"), ("segment.ms", &never)];
    site.create_with("t", &configs).await?;
    site.write("t", &mut written).await?;

    // The next leader knows nothing of this request, and the segment stays open.
    let wanted = format!("t 0 {}", written.len());
    site.alter(RESOURCE_TYPE, "", &[(OPERATION, BACKUP), (PARTITION, &wanted)]).await?;
    wait_for_indexes(site, |indexes| !indexes.is_empty()).await?;
    site.kill().await;
    let uncommitted = indexes(site).remove(0);

    site.start();
    wait_for_indexes(site, |indexes| !indexes.contains(&uncommitted)).await?;
    if indexes(site).is_empty() {
        return Err(format!("{uncommitted} was deleted before its replacement was uploaded"));
    }
    site.read("t", &written).await
}

#[test]
fn an_upload_that_was_never_committed_stays_until_its_records_are_uploaded_again() {
    for seed in 1..=3 {
        let world = World::with_seed(seed);
        let site = Site::new(&world, 1, Store::default(), Duration::from_secs(2));
        let outcome = world.run(async move {
            site.start();
            crash_before_commit(&site).await
        });
        assert_eq!(outcome, Ok(()), "seed {seed}");
    }
}
