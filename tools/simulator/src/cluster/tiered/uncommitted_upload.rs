//! A leader crashes between the last object of an upload and the commit of that upload.

use std::time::Duration;

use bytes::Bytes;
use protocol::store::{BACKUP, OPERATION, PARTITION, RESOURCE_TYPE};
use remote_log::SegmentName;
use runtime::sim::World;

use super::site::{Site, Written};
use super::store::Store;
use super::workload::LATEST_TIERED;

fn check(scenario: impl AsyncFn(&Site) -> Result<(), String> + Copy + 'static) {
    for seed in 1..=3 {
        let world = World::with_seed(seed);
        let site = Site::new(&world, 1, Store::default(), Duration::from_secs(2));
        let outcome = world.run(async move {
            site.start();
            let never = i64::MAX.to_string();
            let configs =
                [(config::TIERING_KEY, "true"), ("retention.ms", "-1"), ("segment.ms", &never)];
            site.create_with("t", &configs).await?;
            scenario(&site).await
        });
        assert_eq!(outcome, Ok(()), "seed {seed}");
    }
}

/// The next leader knows nothing of this request, and the segment stays open.
async fn write_and_request_upload(site: &Site, written: &mut Written) -> Result<(), String> {
    site.write("t", written).await?;
    let wanted = format!("t 0 {}", written.len());
    site.alter(RESOURCE_TYPE, "", &[(OPERATION, BACKUP), (PARTITION, &wanted)]).await
}

/// Checks that the upload is deleted, but not before another one has taken its place.
async fn crash_before_commit(site: &Site, written: &mut Written) -> Result<(), String> {
    let earlier = site.indexes();
    write_and_request_upload(site, written).await?;
    site.wait_for_indexes(|indexes| indexes.len() > earlier.len()).await?;
    site.kill().await;
    let uncommitted = site.indexes().into_iter().find(|it| !earlier.contains(it)).unwrap();

    site.start();
    site.wait_for_indexes(|indexes| !indexes.contains(&uncommitted)).await?;
    if site.indexes() == earlier {
        return Err(format!("{uncommitted} was deleted before its replacement was uploaded"));
    }
    site.read("t", written).await
}

#[test]
fn an_upload_that_was_never_committed_stays_until_its_records_are_uploaded_again() {
    check(async |site| crash_before_commit(site, &mut Written::new()).await);
}

#[test]
fn an_upload_that_was_never_committed_does_not_join_an_earlier_history_with_its_offsets() {
    check(async |site| {
        let mut written = Written::new();
        write_and_request_upload(site, &mut written).await?;
        site.reach("t", LATEST_TIERED, written.len() as i64 - 1).await?;

        let index = site.indexes().remove(0);
        let dir = index.rsplitn(3, '/').last().unwrap();
        let foreign = SegmentName { base_offset: 0, end_offset: 1_000, leader_epoch: 0, id: 0 };
        site.store.state().objects.insert(foreign.index_key(dir), Bytes::from_static(b"foreign"));
        let is_marked = || site.store.state().objects.keys().any(|key| key.contains(".kept"));
        site.wait_until("the foreign segment is marked", is_marked).await?;

        crash_before_commit(site, &mut written).await
    });
}
