//! The integration tests of the transaction coordinator.

mod bounds;
mod golden;
mod interleavings;
mod transcripts;
mod world;
