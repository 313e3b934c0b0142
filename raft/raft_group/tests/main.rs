//! Integration tests of `raft_group`, in one binary: each further binary costs a link step.

mod commit_notices;
mod crash;
mod leaderless;
mod lost_entries;
mod members;
mod node;
mod on_disk;
mod promises;
mod references;
mod refused_messages;
mod rehoming;
mod replaced_tail;
mod replica_lag;
mod single_voter;
mod slow_disk;
mod staging;
mod swarm;
mod three_voters;
mod thrift;
mod without_majority;
