//! Lists the copy that a purge has made in a history that this cluster has forgotten.
//!
//! After a recovery or a start from a disk snapshot, the partition may list a segment that the purge
//! has deleted. The copy then has the only records. It names that segment, so both histories had the
//! same records up to its end, and its base offset was a committed log start offset.

use std::collections::BTreeSet;

use bytes::Bytes;
use metadata::FormatVersion;
use remote_log::{Originals, RemoteSegment, SegmentIndex, SegmentName, StoreError};
use runtime::task::yield_if_needed;

use super::front::{commit_copy, is_stored};
use crate::backup::Job;
use crate::changes::Changes;
use crate::release::is_intact;
use crate::state::RemoteState;

/// Replaces each listed segment that the store lacks with its copy among the `present` uploads.
pub(crate) async fn adopt_copies(
    changes: &Changes,
    job: Job<'_>,
    present: &BTreeSet<SegmentName>,
    marked: &BTreeSet<SegmentName>,
) -> Result<(), StoreError> {
    if changes.images.current().format_version() < FormatVersion::V15 {
        return Ok(());
    }

    for &name in present {
        yield_if_needed().await;
        let Some(listed) = possible_original(job, name) else { continue };
        // An earlier collection has compared them.
        if marked.contains(&name) && present.contains(&listed.name) {
            continue;
        }
        let Some((index, index_bytes)) = read_copy(job, name, listed.name).await? else { continue };
        if is_stored(job.bucket, job.dir, listed.name).await?
            || !is_intact(job.bucket, job.dir, &index).await?
        {
            continue;
        }

        if !commit_copy(changes, job, listed, &index, index_bytes).await {
            return Err(StoreError::Failed("the leadership has ended".to_owned()));
        }
        tracing::warn!(
            partition = job.partition.name(),
            log_start_offset = name.base_offset,
            "continuing with the copy of a segment that was purged before a recovery; the earlier \
             records stay deleted"
        );
    }
    Ok(())
}

/// The listed segment of which `name` may be a copy. Records that are still local are uploaded again
/// instead: the log start offset must not pass the local start.
fn possible_original(job: Job<'_>, name: SegmentName) -> Option<RemoteSegment> {
    let state = job.partition.state();
    let listed = *state.remote()?.find(name.end_offset - 1)?;
    let is_possible = listed.name != name
        && listed.name.end_offset == name.end_offset
        && (listed.name.base_offset..=state.log_start_offset()).contains(&name.base_offset);
    is_possible.then_some(listed)
}

/// The index of `name` and the size of that object, if it is a copy of `original`.
async fn read_copy(
    job: Job<'_>,
    name: SegmentName,
    original: SegmentName,
) -> Result<Option<(SegmentIndex, usize)>, StoreError> {
    let decode = |bytes: Bytes| Some((SegmentIndex::decode(&bytes, name).ok()?, bytes));
    let found = job.bucket.read_valid(&name.index_key(job.dir), None, decode).await?;
    let copy = found.filter(|(_, bytes)| Originals::decode(bytes).0.contains(&original));
    Ok(copy.map(|(index, bytes)| (index, bytes.len())))
}
