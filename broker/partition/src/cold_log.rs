//! The records before the start of the local log, which a feature keeps elsewhere.
//!
//! The partition carries their description, because it must change in the order of the Raft log and
//! be checkpointed with the local log. Only the feature knows what is in it.

use std::any::Any;
use std::fmt::Debug;
use std::ops::Range;

use metadata::{Extensions, FormatError};

/// Removes the fields of [`ColdLog::encode`] from those of a checkpoint, and decodes them.
pub type DecodeColdLog = fn(&mut Extensions) -> Result<Option<Box<dyn ColdLog>>, FormatError>;

/// A feature's replicated description of the records that it keeps for a partition.
pub trait ColdLog: Any + Debug {
    /// From the log start offset to the end of its records; `None` if it has none. The local log
    /// may have some of them too.
    fn offsets(&self) -> Option<Range<i64>>;

    /// Applies a committed log start offset.
    fn advance_start(&mut self, to: i64);

    /// The number of committed changes, and the last start offset. Neither ever decreases, so they
    /// tell which of two replicas lags.
    fn progress(&self) -> (u64, i64);

    /// The largest timestamp of the records that are stored together with `offset`.
    fn max_timestamp_near(&self, offset: i64) -> Option<i64>;

    /// Its tagged fields in the partition's checkpoint entry.
    fn encode(&self) -> Extensions;

    /// A clone.
    fn duplicate(&self) -> Box<dyn ColdLog>;
}
