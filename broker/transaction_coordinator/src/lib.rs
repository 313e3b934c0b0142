//! The transaction coordinator as a pure state machine.
//!
//! There is one [`TransactionCoordinator`] per `__transaction_state` partition, on the shard that
//! leads the partition. It implements [`coordinator_core::StateMachine`].
//!
//! A transaction ends in three steps: its outcome is committed to the log (`PrepareCommit` or
//! `PrepareAbort`), a marker is written to each of its partitions, and `CompleteCommit` or
//! `CompleteAbort` is appended. A new coordinator repeats the last two steps.
//!
//! Semantics and record formats follow Apache Kafka 4.3 (`TransactionCoordinator`; KIP-98, 360,
//! 664, 890). One difference saves clients their retry backoff: where Kafka responds with
//! CONCURRENT_TRANSACTIONS, the request waits here until the markers are written.

#![forbid(unsafe_code)]

mod add_partitions;
mod call;
mod coordinator;
mod end;
mod expiry;
mod init_producer;
mod record;
mod request;
mod settings;
mod table;
mod transaction;

pub use call::{Call, CallResult, EndCause, Markers};
pub use coordinator::TransactionCoordinator;
pub use record::{read_key, read_value, write_record};
pub use request::{
    ListFilter, Listing, Operation, Reply, Request, Response, TopicPartition, TransactionError,
};
pub use settings::Settings;
pub use table::Stats;
pub use transaction::{Partitions, Protocol, Transaction, TransactionState};
