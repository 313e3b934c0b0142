//! Ends the transactions that unclean elections leave in doubt.
//!
//! An elected replica may lack a tail that its lost peers acknowledged. Before it continues:
//!
//! 1. Online coordinators abort their ongoing transactions that include the partition, which may
//!    have lost some of their records.
//! 2. Every transaction that is open on it gets a marker. Otherwise it would hang, or be ended by
//!    the marker of a later one. It commits only if a surviving decision or marker proves that.
//!    One that may be ongoing at an offline coordinator is left to that coordinator.
//! 3. If it belongs to `__transaction_state`, its transactions are ended likewise on all other
//!    partitions. Then its transactional ids are retired, because any of their states may be stale:
//!    their producers are rejected, and get new producer ids when they initialize again.
//!
//! A round keeps nothing for the next one, which derives the same outcomes from the logs.
//!
//! | part | job |
//! |---|---|
//! | `settler.rs`, `sources.rs` | a round, and the replicas that it asks; on the metadata shard |
//! | `plan.rs`, `verdict.rs` | the decisions, as pure functions |
//! | `history.rs`, `trace.rs` | the evidence in a coordinator's log and in a partition's, also pure |
//! | `coordinator_responder.rs`, `partition_responder.rs` | collect it from the replicas of a shard |
//! | `replica_reader.rs`, `frozen_writer.rs` | read a replica with its uncommitted tail; append to it |

mod calls;
mod coordinator_responder;
mod frozen_writer;
mod history;
mod partition_responder;
mod plan;
mod replica_reader;
mod settler;
mod sources;
mod trace;
mod verdict;

pub(crate) use settler::Settler;
