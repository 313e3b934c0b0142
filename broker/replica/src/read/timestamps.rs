//! Searches a partition by timestamp, in its segments and in its tail cache.

use std::cmp::Reverse;

use bytes::Bytes;
use local_store::log::{LogError, first_record};
use record::BatchHeader;

use crate::partitions::partition::Partition;
use crate::read::found_offset::FoundOffset;

/// The first record at or after the log start with at least this timestamp, in segments or in
/// the cache.
///
/// The cache is searched first, here and below, so a batch that is flushed meanwhile is found
/// in one or both.
pub(super) async fn offset_for_timestamp(
    partition: &Partition,
    timestamp: i64,
) -> Result<Option<FoundOffset>, LogError> {
    let start = partition.log.log_start_offset();
    let fits = move |t: i64, offset: i64| t >= timestamp && offset >= start;
    let may_fit = |batch: &Bytes| {
        BatchHeader::parse(batch).is_ok_and(|it| fits(it.max_timestamp, it.last_offset()))
    };
    // Only the batch that contains the log start offset can lack a match, so two suffice.
    let candidates: Vec<Bytes> = {
        let state = partition.state.borrow();
        let batches = state.tail().iter_unflushed().map(|batch| &batch.bytes);
        batches.filter(|batch| may_fit(batch)).take(2).cloned().collect()
    };
    let mut cached = None;
    for batch in candidates {
        if cached.is_none() {
            cached = first_record(batch, fits).await.ok().flatten().map(FoundOffset::from);
        }
    }
    let stored = partition.log.offset_for_timestamp(timestamp).await?.map(FoundOffset::from);
    Ok(stored.into_iter().chain(cached).min_by_key(|found| found.offset))
}

/// The first record with the largest timestamp.
pub(super) async fn offset_of_max_timestamp(
    partition: &Partition,
) -> Result<Option<FoundOffset>, LogError> {
    let newest = {
        let state = partition.state.borrow();
        first_of_largest_timestamp(state.tail().iter_unflushed().map(|batch| &batch.bytes))
    };
    let mut cached = None;
    if let Some((largest, batch)) = newest {
        let hit = first_record(batch, move |timestamp, _| timestamp == largest).await;
        cached = hit.ok().flatten().map(FoundOffset::from);
    }
    let stored = partition.log.offset_of_max_timestamp().await?.map(FoundOffset::from);
    let both = stored.into_iter().chain(cached);
    Ok(both.max_by_key(|found| (found.timestamp, Reverse(found.offset))))
}

/// The largest timestamp of these batches and the first batch that has it. Reads only headers, so
/// that just one of many compressed batches has to be decompressed.
fn first_of_largest_timestamp<'a>(
    batches: impl Iterator<Item = &'a Bytes>,
) -> Option<(i64, Bytes)> {
    let largest = |batch: &'a Bytes| {
        let timestamp = BatchHeader::parse(batch).ok()?.max_timestamp;
        (timestamp >= 0).then_some((timestamp, batch))
    };
    let newest = batches.filter_map(largest).reduce(|best, next| match next.0 > best.0 {
        true => next,
        false => best,
    });
    newest.map(|(timestamp, batch)| (timestamp, batch.clone()))
}

#[cfg(test)]
mod tests {
    use record::BatchBuilder;

    use super::*;

    #[test]
    fn only_the_first_cached_batch_with_the_largest_timestamp_is_selected() {
        let batch = |timestamps: &[i64]| {
            let mut batch = BatchBuilder::new();
            for at in timestamps {
                batch.push(*at, None, Some(b"v"), &[]).unwrap();
            }
            Bytes::copy_from_slice(batch.finish().unwrap())
        };
        let all = [batch(&[5]), batch(&[9, 1]), batch(&[2, 9]), batch(&[7])];
        let (timestamp, newest) = first_of_largest_timestamp(all.iter()).unwrap();
        assert_eq!((timestamp, newest.as_ptr()), (9, all[1].as_ptr()));
        assert_eq!(first_of_largest_timestamp([].iter()), None);
    }
}
