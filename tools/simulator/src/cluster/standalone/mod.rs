//! A cluster of one node that starts without a quorum configuration: its plan, its endings, and
//! scripted tests of its start-up and recovery.

#[cfg(test)]
mod deletions;
#[cfg(test)]
mod extent_crashes;
mod node;
mod plan;
mod rollback;
#[cfg(test)]
mod starts;
#[cfg(test)]
mod wal_copies;

pub use node::SoleNode;
pub(super) use plan::draw_plan;
pub(super) use rollback::roll_back;
