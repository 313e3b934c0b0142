//! A leader crashes between the last object of an upload and the commit of that upload.

use std::time::Duration;

use bytes::Bytes;
use protocol::store::{BACKUP, OPERATION, PARTITION, RESOURCE_TYPE};
use remote_log::{Layout, SegmentName};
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

/// Stops the node after an upload and before its commit. Returns the key of the upload's index.
async fn crash_before_commit(site: &Site, written: &mut Written) -> Result<String, String> {
    let earlier = site.indexes();
    write_and_request_upload(site, written).await?;
    site.wait_for_indexes(|indexes| indexes.len() > earlier.len()).await?;
    site.kill().await;
    Ok(site.indexes().into_iter().find(|it| !earlier.contains(it)).unwrap())
}

/// Adds a segment with the offsets from 0 to 1,000 to the partition that has the upload `index`.
fn add_foreign_segment(site: &Site, index: &str) {
    let dir = index.rsplitn(3, '/').last().unwrap();
    let foreign = SegmentName { base_offset: 0, end_offset: 1_000, leader_epoch: 0, id: 0 };
    site.store.state().objects.insert(foreign.index_key(dir), Bytes::from_static(b"foreign"));
}

/// Checks that an uncommitted upload is deleted, but not before another one has taken its place.
async fn check_replacement(site: &Site, written: &mut Written) -> Result<(), String> {
    let earlier = site.indexes();
    let uncommitted = crash_before_commit(site, written).await?;

    site.start();
    site.wait_for_indexes(|indexes| !indexes.contains(&uncommitted)).await?;
    if site.indexes() == earlier {
        return Err(format!("{uncommitted} was deleted before its replacement was uploaded"));
    }
    site.read("t", written).await
}

#[test]
fn an_upload_that_was_never_committed_stays_until_its_records_are_uploaded_again() {
    check(async |site| check_replacement(site, &mut Written::new()).await);
}

#[test]
fn an_upload_that_was_never_committed_does_not_join_an_earlier_history_with_its_offsets() {
    check(async |site| {
        let mut written = Written::new();
        write_and_request_upload(site, &mut written).await?;
        site.reach("t", LATEST_TIERED, written.len() as i64 - 1).await?;

        add_foreign_segment(site, &site.indexes()[0]);
        let is_marked = || site.store.state().objects.keys().any(|key| key.contains(".kept"));
        site.wait_until("the foreign segment is marked", is_marked).await?;

        check_replacement(site, &mut written).await
    });
}

#[test]
fn an_upload_that_another_history_continues_stays_although_it_was_unreadable_at_first() {
    check(async |site| {
        let mut written = Written::new();
        let shared = crash_before_commit(site, &mut written).await?;
        add_foreign_segment(site, &shared);
        site.store.state().unreadable = Some(shared.clone());

        site.start();
        write_and_request_upload(site, &mut written).await?;
        site.reach("t", LATEST_TIERED, written.len() as i64 - 1).await?;
        site.store.state().unreadable = None;

        let marker = Layout::marker(shared.trim_end_matches("/index"));
        let is_marked = || site.store.state().objects.keys().any(|key| key.starts_with(&marker));
        site.wait_until("the shared upload is marked", is_marked).await?;
        assert!(site.indexes().contains(&shared));
        Ok(())
    });
}
