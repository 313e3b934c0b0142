//! Three to seven nodes under seeded faults: clients find leaders that change, things break (several at once), and when
//! everything is well again, leaders must be there soon and everything acknowledged must be read, once.
//!
//! First safety: the history is judged by the checker, and the rules of Raft at every step ([`raft_rules`]). Then, after
//! healing, liveness ([`judge`]). [`plan`] is what a seed stands for, and [`features`] what it adds to that.

mod bulk;
mod churn;
mod client;
mod committer;
mod complete;
mod consume;
mod coordinated;
mod copies;
mod elect;
mod faults;
mod features;
mod forgotten;
mod full_disks;
mod isr;
mod judge;
mod lagging;
mod lasting;
mod ledger;
mod member;
mod partition_view;
mod plan;
mod produce;
mod progress;
mod raft_rules;
mod reassign;
mod replicas;
mod retention;
mod rot;
mod run;
mod stored;
mod topic_kind;
mod voters;
mod wal_tail;
mod watermarks;
mod workloads;

use crate::shared::At;
pub use features::{Feature, Features};
use run::Cluster;
pub use run::{run, run_with};
