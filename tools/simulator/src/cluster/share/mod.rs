//! A share group that consumes the run's topics while leaders and coordinators change.
//!
//! Checks that no record is delivered again once its accept or reject is confirmed, and that after
//! healing every acknowledged record has been accepted or is in the dead-letter topic. With
//! `read_committed`, no record of an open or aborted transaction is delivered.

mod consumer;
mod dead_letters;
mod group;

#[cfg(test)]
pub use group::GROUP;
pub use group::{TOPIC_RESOURCE, configure, prepare, run};
