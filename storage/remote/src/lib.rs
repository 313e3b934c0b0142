//! The object store behind tiered storage.
