//! The hook by which a feature serves the offsets below the start of the local log.
//!
//! Lives on: the shard that owns the partition. It is called only for a partition with records in
//! its cold log, or after a local read has failed.

use std::ops::Range;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use crate::partitions::partition::Partition;
use crate::read::budget::ReadBudget;
use crate::read::found_offset::{FoundOffset, LookupError};
use crate::read::part::{Read, ReadError, ReadLimits, ReadPart};

/// Reads the records that a [`partition::ColdLog`] describes.
pub trait ColdReader {
    /// The part with the offset of the next record, if its own lies in a hole between segments.
    fn skip_hole(self: Rc<Self>, part: &ReadPart) -> Option<ReadPart>;

    /// Reads a partition whose local read `failed` because its records are deleted or corrupt.
    /// Returns that error unless the offset is in the cold log.
    fn read(
        self: Rc<Self>,
        part: &ReadPart,
        budget: ReadBudget,
        limits: &ReadLimits,
        failed: ReadError,
    ) -> Result<Read, ReadError>;

    /// Whether the cold log has every record of these offsets; `None` while it cannot be read.
    fn has_all(
        self: Rc<Self>,
        partition: &Partition,
        offsets: Range<i64>,
    ) -> LocalBoxFuture<'_, Option<bool>>;

    /// Completes the lookup of a timestamp that found `local` in the local log.
    fn find_timestamp(
        self: Rc<Self>,
        partition: &Partition,
        wanted: i64,
        local: Option<FoundOffset>,
    ) -> LocalBoxFuture<'_, Result<Option<FoundOffset>, LookupError>>;
}
