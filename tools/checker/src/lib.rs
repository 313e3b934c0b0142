//! The history checker: validates afterwards what clients observed of a log.
//!
//! A [`History`] holds operations (sends, polls, transactions, offset commits, ListOffsets and
//! Metadata responses), each with its process, start and end time, and outcome: `ok`, `info`
//! (unknown) or `fail` (definitely no effect). [`check`] reports every [`Anomaly`]. The simulator
//! builds the history in memory; real processes write it as JSON lines ([`json`]). The same checker
//! validates both.
//!
//! The definitions follow Jepsen's published Kafka workload, except for those that need dependency
//! cycles between transactions, with additions for offsets, groups, leader epochs and
//! exactly-once processing. The cost is linear in the history, apart from sorting offsets.
//!
//! Misclassified outcomes make the results wrong. A timeout, a disconnect, an unknown server error
//! and NOT_LEADER_OR_FOLLOWER are `info`; an authorization error, an invalid topic and a fenced or
//! out-of-order producer are `fail`. A send with acks=0 is never `ok` ([`HistoryBuilder::unacked`]
//! ends it).

mod anomaly;
mod check;
mod history;
pub mod json;
mod log_order;
mod observations;
mod polls;
mod transactions;
mod writes;

pub use anomaly::{Anomaly, AnomalyKind};
pub use check::{Metrics, Options, Report, check, check_with};
pub use history::{
    Assignment, History, HistoryBuilder, Observation, Op, OpId, OpKind, Outcome, PartitionId, Read,
    Send,
};
