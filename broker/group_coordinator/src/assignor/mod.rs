//! The server-side assignors: pure functions from subscriptions and the previous target assignment
//! to the next one.
//!
//! They work on indexes instead of names, and all are sticky: an input that is already balanced is
//! returned unchanged. A previous assignment may be stale or name a partition twice.

#[cfg(test)]
mod churn_tests;
mod exchanges;
mod failover;
mod local_state;
#[cfg(test)]
mod movement_tests;
mod nested_bins;
mod range;
mod remainders;
mod simple;
mod spec;
mod spread;
mod sticky_tasks;
mod subscribers;
#[cfg(test)]
mod tests;
mod uniform;

pub(crate) use local_state::StateReport;
pub(crate) use range::range;
pub(crate) use simple::simple;
pub(crate) use spec::{MemberSpec, Partition, Spec};
pub(crate) use sticky_tasks::{TaskMember, TaskSpec, Tasks, sticky_tasks};
pub(crate) use uniform::uniform;
