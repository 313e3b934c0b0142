//! How much space a drive with tiered partitions keeps free, and which segments give way. Pure.

use metadata::PartitionId;
use remote_log::RemoteSegment;
use runtime::time::Instant;

/// The headroom holds the writes of this long, because a release may wait for a running upload.
const WINDOW_SECONDS: f64 = 30.0;
/// The headroom is at most this fraction of a drive.
const DRIVE_SHARE: u64 = 8;
/// The most segments that one round requests for a drive.
const SEGMENTS_MAX: usize = 256;

/// The free space above the reserve that lets producers continue while segments are released.
pub(crate) struct Headroom {
    reserve_bytes: u64,
    /// The bytes that the node has written, each decayed by its age.
    recent_bytes: u64,
    observed: Option<(u64, Instant)>,
}

impl Headroom {
    pub fn new(reserve_bytes: u64) -> Headroom {
        Headroom { reserve_bytes, recent_bytes: 0, observed: None }
    }

    /// Takes the total of the bytes that the node has written to segments.
    pub fn observe(&mut self, written_bytes: u64, now: Instant) {
        let Some((before, at)) = self.observed.replace((written_bytes, now)) else { return };
        let kept = (1.0 - (now - at).as_secs_f64() / WINDOW_SECONDS).max(0.0);
        self.recent_bytes = (self.recent_bytes as f64 * kept) as u64 + (written_bytes - before);
    }

    /// The reserve and the headroom of a drive of this size.
    pub fn wanted_bytes(&self, drive_bytes: u64) -> u64 {
        let headroom = self.recent_bytes.max(self.reserve_bytes).min(drive_bytes / DRIVE_SHARE);
        self.reserve_bytes.saturating_add(headroom)
    }
}

/// An uploaded segment that is still local. Candidates sort in the order of their release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Candidate {
    /// The latest time of this segment and of those before it, which must go first.
    largest_ms: i64,
    pub id: PartitionId,
    pub end_offset: i64,
    bytes: u32,
}

impl Candidate {
    /// The candidates for a partition's first segments.
    pub fn of<'a>(
        id: PartitionId,
        segments: impl Iterator<Item = &'a RemoteSegment>,
    ) -> impl Iterator<Item = Candidate> {
        let mut largest_ms = i64::MIN;
        segments.take(SEGMENTS_MAX).map(move |segment| {
            largest_ms = largest_ms.max(segment.largest_ms);
            Candidate { largest_ms, id, end_offset: segment.name.end_offset, bytes: segment.bytes }
        })
    }
}

/// The fewest of the oldest candidates that hold `bytes`, oldest first.
pub(crate) fn oldest(mut candidates: Vec<Candidate>, mut bytes: u64) -> Vec<Candidate> {
    candidates.sort();
    candidates.truncate(SEGMENTS_MAX);
    candidates.retain(|candidate| {
        let is_needed = bytes > 0;
        bytes = bytes.saturating_sub(candidate.bytes.into());
        is_needed
    });
    candidates
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;
    use remote_log::SegmentName;

    use super::*;

    #[test]
    fn the_headroom_follows_the_writes_between_the_reserve_and_an_eighth_of_the_drive() {
        let at = |second: u64| Instant::from_nanos(second * 1_000_000_000);
        let mut headroom = Headroom::new(500);
        (0..=300).for_each(|second| headroom.observe(second * 1_000, at(second)));
        assert!((30_400..=30_500).contains(&headroom.wanted_bytes(1 << 30)));
        assert_eq!(headroom.wanted_bytes(8_000), 1_500);
        headroom.observe(300_000, at(400));
        assert_eq!(headroom.wanted_bytes(1 << 30), 1_000);
    }

    #[test]
    fn the_oldest_segments_of_all_partitions_go_first_and_each_partition_in_order() {
        let partition = |index, times: [(i64, i64); 2]| {
            let segments = times.map(|(end_offset, largest_ms)| RemoteSegment {
                name: SegmentName { base_offset: 0, end_offset, leader_epoch: 0, id: 0 },
                bytes: 100,
                index_bytes: 0,
                max_timestamp: largest_ms,
                largest_ms,
            });
            let id = PartitionId { topic: TopicId::ZERO, index };
            Vec::from_iter(Candidate::of(id, segments.iter()))
        };
        let all = [partition(0, [(1, 30), (2, 10)]), partition(1, [(7, 20), (8, 40)])].concat();
        let ends =
            |bytes| Vec::from_iter(oldest(all.clone(), bytes).iter().map(|it| it.end_offset));
        assert_eq!([0, 100, 101, 999].map(ends), [vec![], vec![7], vec![7, 1], vec![7, 1, 2, 8]]);
    }
}
