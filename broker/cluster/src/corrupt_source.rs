//! Lets a copy continue past a range that is corrupt on its source and available nowhere else.
//!
//! Lives on: the shard that receives the copy; the source handles
//! [`BuiltInMethod::ResumePoint`]. The range is stored as missing
//! (`broker/replica/src/missing_range.rs`), never as a gap, and is queued for repair.
//!
//! Catch-up skips at once: its Raft group may have no majority without this replica, and no other
//! copy is deleted. A reassignment ends with the deletion of the old replicas, so it first gives
//! the disk and the other replicas time to produce the batches ([`SkipDelay`]).

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use metadata::PartitionId;
use record::BatchHeader;
use replica::{CopyBuffer, CopyError, GAP_MAX, Partition, store_missing, without_records};
use rpc::{CallFailure, PeerId};
use runtime::time::Instant;

use crate::messages::{UNAVAILABLE, decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::replica_reads::ReadBatches;
use crate::shard::ClusterShard;

/// How long a reassignment retries when every live replica reports corruption.
const CONFIRMED_DELAY: Duration = Duration::from_secs(3);
/// The same while a live replica has not responded; it may be starting or catching up.
const UNCONFIRMED_DELAY: Duration = Duration::from_secs(30);

/// Since when the reassignment of one partition has been blocked by corruption.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SkipDelay {
    since: Instant,
}

impl SkipDelay {
    /// An offline replica may have the records, so the delay runs only while there is none.
    fn allows_skip(&mut self, is_confirmed: bool, has_offline_replica: bool, now: Instant) -> bool {
        if has_offline_replica {
            self.since = now;
        }
        let delay = if is_confirmed { CONFIRMED_DELAY } else { UNCONFIRMED_DELAY };
        now.saturating_duration_since(self.since) >= delay
    }
}

/// Handles [`BuiltInMethod::ResumePoint`].
pub(crate) async fn find_resume_point(
    shard: &Rc<ClusterShard>,
    body: Bytes,
) -> Result<Vec<Bytes>, CallFailure> {
    let (topic, index, offset) = decode_call(&body)?;
    let partition = shard
        .replicas
        .partition(PartitionId { topic, index })
        .filter(|it| !it.files.are_resetting());
    let partition = partition.ok_or_else(|| CallFailure::new(UNAVAILABLE, "no such partition"))?;
    let point = partition.log.resume_point(offset).await;
    let point = point.map_err(|error| CallFailure::new(UNAVAILABLE, error.to_string()))?;
    Ok(vec![encode(&(point.offset, point.read_offset))])
}

/// Whether the copy of `partition` may skip a corrupt range now.
pub(crate) fn may_skip_corruption(
    shard: &Rc<ClusterShard>,
    partition: &Partition,
    is_confirmed: bool,
) -> bool {
    let Some(cluster) = shard.cluster().filter(|_| partition.state.borrow().is_adding()) else {
        return true;
    };
    let now = Instant::now();
    let mut delays = cluster.skip_delays.borrow_mut();
    let delay = delays.entry(partition.id).or_insert_with(|| {
        tracing::warn!(
            partition = partition.name(),
            "reassignment waits: the source is corrupt and no other replica has the records"
        );
        SkipDelay { since: now }
    });
    delay.allows_skip(is_confirmed, shard.image().offline.affects(partition.id), now)
}

/// Advances `copied` past the corruption that `ask` hit on `peer`. Returns the bytes copied.
pub(crate) async fn skip_corruption(
    shard: &Rc<ClusterShard>,
    peer: PeerId,
    partition: &Rc<Partition>,
    ask: ReadBatches,
    copied: &mut CopyBuffer,
) -> Result<usize, CopyError> {
    let body = encode(&(ask.topic, ask.index, ask.offset));
    let (resume, read_offset): (i64, i64) =
        decode_call(&shard.copier().call_peer(peer, BuiltInMethod::ResumePoint, body).await?)?;
    if resume <= ask.offset {
        // Nothing is lost here: the batch is valid, and the index leads to it by `read_offset`.
        return shard
            .replica_reader()
            .fetch_chunk(peer, &ReadBatches { offset: read_offset, ..ask }, copied)
            .await;
    }
    shard.replicas.store_copied(partition, copied).await?;
    let (start, count) = (copied.end, (resume.min(ask.end) - copied.end).min(GAP_MAX));
    let gap = without_records(start, count, copied.epoch());
    let gap = BatchHeader::parse(&gap).expect("a batch that was just built");
    if !store_missing(&shard.replicas, partition, &gap).await? {
        return Err(CopyError::NotNeeded);
    }
    *copied = CopyBuffer::at(gap.next_offset(), copied.epoch());
    shard.metrics.copy_skipped_offsets.add(count as u64);
    tracing::error!(
        partition = partition.name(),
        source = peer.node,
        first_offset = start,
        last_offset = gap.last_offset(),
        "copy skipped records that are corrupt on the source and on no other available \
         replica; consumers get an error for them until a valid replica returns or they are \
         deleted"
    );
    shard.repairer().schedule_repair(partition.id, start);
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reassignment_waits_longer_while_a_live_replica_has_not_responded() {
        let since = Instant::now();
        let passed = |after| {
            [true, false].map(|it| SkipDelay { since }.allows_skip(it, false, since + after))
        };
        assert_eq!(passed(Duration::ZERO), [false, false]);
        assert_eq!(passed(CONFIRMED_DELAY), [true, false]);
        assert_eq!(passed(UNCONFIRMED_DELAY), [true, true]);
    }

    #[test]
    fn a_reassignment_skips_nothing_while_a_replica_is_offline_or_has_just_returned() {
        let mut delay = SkipDelay { since: Instant::now() };
        let much_later = delay.since + 10 * UNCONFIRMED_DELAY;
        assert!(!delay.allows_skip(false, true, much_later));
        assert!(!delay.allows_skip(true, false, much_later + CONFIRMED_DELAY / 2));
        assert!(delay.allows_skip(true, false, much_later + CONFIRMED_DELAY));
    }
}
