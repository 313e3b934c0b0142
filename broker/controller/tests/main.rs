//! The integration tests of the controller.

mod health;
mod planned_work;
mod service;
mod transcripts;
mod world;
