//! The integration tests of the share group state machines.

mod coordinator;
mod interleavings;
mod sessions;
mod transcripts;
