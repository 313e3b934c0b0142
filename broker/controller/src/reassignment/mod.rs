//! Decides the steps of reassignments. `broker/cluster/src/reassignment/mod.rs` has the protocol.

mod absent;
#[cfg(test)]
mod model;
mod rounds;
mod seals;
mod steps;

pub use absent::{absent_replicas, commit_without_absent};
pub use rounds::{Decision, Round, Rounds, commit, confirmed_by_all};
pub use steps::{End, Step};
