//! Records which uploads a history has left, before they are marked or joined by another's.

use remote_log::{Inventory, InventoryName, SegmentName, StoreError, encode_object};
use runtime::task::compute;

use crate::bucket::Bucket;

/// Writes the inventory of a partition's `dir`: for the era that ends with the manifest `fork`, or
/// else for the markers that a leader is about to write.
pub(crate) async fn record_inventory(
    bucket: &Bucket,
    dir: &str,
    fork: Option<u64>,
) -> Result<(), StoreError> {
    let objects = bucket.list_objects(dir).await?;
    let encode = move || {
        let inventory = Inventory::of(&objects);
        (!inventory.0.is_empty()).then(|| encode_object(&inventory))
    };
    let Some(bytes) = compute(encode).await else { return Ok(()) };
    let name = fork.map_or(InventoryName::Marking(record::crc32c(&bytes)), InventoryName::Fork);
    bucket.put_unconfirmed(&name.key(dir), bytes).await
}

/// Whether one of the inventories among the `entries` of a partition's `dir` names a remote segment.
pub(crate) async fn is_in_inventory(
    bucket: &Bucket,
    dir: &str,
    entries: &[String],
    segment: SegmentName,
) -> Result<bool, StoreError> {
    for name in entries.iter().filter_map(|it| InventoryName::parse(it)) {
        let inventory = bucket.read_valid(&name.key(dir), None, Inventory::decode).await?;
        if inventory.is_some_and(|it| it.0.contains(&(None, segment))) {
            return Ok(true);
        }
    }
    Ok(false)
}
