//! The format versions that keys can need.

/// The format version that a cluster must have finalized before it stores a key in its metadata.
/// Older nodes may abort on a topic key that they do not know, cannot describe a group that has
/// one, and ignore a broker key. `metadata::FormatVersion` converts from it.
///
/// A new key takes a version that is not released yet. `V1` is for the keys of the first release,
/// and for broker keys that are only read from a file or that older nodes may safely ignore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyFormat {
    V1,
    V2,
    V4,
    V5,
    V7,
    V9,
    V11,
    V12,
    V14,
}
