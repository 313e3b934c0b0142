//! The hook by which a feature keeps its state of a partition in checkpoints and Raft entries.
//!
//! Lives on: the shard that owns the partition. It is called only for a partition that has a
//! [`ColdLog`] or gets one. A node without the feature rejects a checkpoint that has one.

use std::rc::Rc;

use metadata::{Extensions, FormatError};
use partition::ColdLog;

use crate::shard::Partition;

/// Interprets the bytes that the data path carries for a [`ColdLog`].
pub trait ColdLogs {
    /// See [`partition::DecodeColdLog`].
    ///
    /// # Errors
    /// [`FormatError::Malformed`].
    fn decode(&self, fields: &mut Extensions) -> Result<Option<Box<dyn ColdLog>>, FormatError>;

    /// Applies the body of a committed [`crate::ItemKind::ColdLog`] item. The partition is not
    /// borrowed.
    fn apply(self: Rc<Self>, partition: &Rc<Partition>, change: &[u8]);
}
