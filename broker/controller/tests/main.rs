//! The integration tests of the controller.

mod planned_work;
mod transcripts;
mod world;
