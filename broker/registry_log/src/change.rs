//! A planned change.

use crate::entry::Entry;

/// The records that carry out a request. They are valid only directly after the store that they
/// were planned against.
#[derive(Debug)]
pub struct Change<T> {
    /// Empty if the state is already as requested.
    pub entries: Vec<Entry>,
    /// The response, once the entries are in the log.
    pub response: T,
}
