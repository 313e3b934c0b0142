//! Scenario 14: how long partitions are unavailable for writes after their leader is killed,
//! stopped, or paused (which looks like an unresponsive host).
//!
//! A subset of the partitions gets a record every 25 ms from one writer per node, so the result
//! does not depend on how fast a client discovers the new leader. The time counts from the kill or
//! pause, or from the last record that the stopping node acknowledged, to the first record that a
//! survivor acknowledges. Afterwards every acknowledged record is verified. Then the victim comes
//! back, and the next leader is taken down once all replicas are in sync again.

mod departures;
mod verification;
mod writers;

pub use departures::{kill_leaders, run};
