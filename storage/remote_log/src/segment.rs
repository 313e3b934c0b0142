//! An uploaded segment: its name in the bucket, and what every replica remembers about it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Identifies one attempt to upload a range of offsets. Objects are never overwritten, so a late
/// write of a failed attempt or of a deposed leader cannot affect another attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SegmentName {
    /// The first offset. The first batch may begin earlier if the log start offset is inside it.
    pub base_offset: i64,
    /// The offset after the last batch.
    pub end_offset: i64,
    /// The leader epoch in which it was uploaded.
    pub leader_epoch: i32,
    /// A random number.
    pub id: u64,
}

impl SegmentName {
    /// The inverse of `to_string`; `None` for any other text.
    pub fn parse(text: &str) -> Option<SegmentName> {
        let mut fields = text.split('-');
        let name = SegmentName {
            base_offset: fields.next()?.parse().ok()?,
            end_offset: fields.next()?.parse().ok()?,
            leader_epoch: fields.next()?.parse().ok()?,
            id: u64::from_str_radix(fields.next()?, 16).ok()?,
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SegmentName { base_offset, end_offset, leader_epoch, id } = self;
        write!(f, "{base_offset:020}-{end_offset:020}-{leader_epoch}-{id:016x}")
    }
}

/// A committed upload. This is all the memory that a remote segment takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteSegment {
    /// Its offsets and its place in the bucket.
    pub name: SegmentName,
    /// The size of its batches.
    pub bytes: u32,
    /// The size of its index object.
    pub index_bytes: u32,
    /// The largest record timestamp, or -1.
    pub max_timestamp: i64,
    /// The time from which local retention counts: `max_timestamp`, or the time of the upload if
    /// there is none or, from format version 7 on, if it is later than that.
    pub largest_ms: i64,
}

const _: () = assert!(size_of::<RemoteSegment>() <= 56);
