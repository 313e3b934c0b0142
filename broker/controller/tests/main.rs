//! The integration tests of the controller.

mod transcripts;
mod world;
