//! Decides the steps of reassignments. `broker/cluster/src/reassignment/mod.rs` has the protocol.

#[cfg(test)]
mod model;
mod rounds;
mod seals;
mod steps;

pub use rounds::{Decision, Round, Rounds, commit, confirmed_by_all};
pub use steps::{End, Step};
