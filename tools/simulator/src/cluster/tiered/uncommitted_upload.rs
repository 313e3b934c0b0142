//! A leader crashes between the last object of an upload and the commit of that upload.

use std::time::Duration;

use protocol::store::{BACKUP, OPERATION, PARTITION, RESOURCE_TYPE};
use runtime::sim::World;

use super::site::{Site, Written};
use super::store::Store;

async fn crash_before_commit(site: &Site) -> Result<(), String> {
    let mut written = Written::new();
    let never = i64::MAX.to_string();
    let configs = [(config::TIERING_KEY, "true"), ("retention.ms", "-1"), ("segment.ms", &never)];
    site.create_with("t", &configs).await?;
    site.write("t", &mut written).await?;

    // The next leader knows nothing of this request, and the segment stays open.
    let wanted = format!("t 0 {}", written.len());
    site.alter(RESOURCE_TYPE, "", &[(OPERATION, BACKUP), (PARTITION, &wanted)]).await?;
    site.wait_for_indexes(|indexes| !indexes.is_empty()).await?;
    site.kill().await;
    let uncommitted = site.indexes().remove(0);

    site.start();
    site.wait_for_indexes(|indexes| !indexes.contains(&uncommitted)).await?;
    if site.indexes().is_empty() {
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
