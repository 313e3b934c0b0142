//! The classic consumer group coordinator and its committed offsets, as a pure state machine.
//!
//! There is one [`GroupCoordinator`] per `__consumer_offsets` partition, on the shard that leads
//! the partition. It implements [`coordinator_core::StateMachine`], which has the contract with the
//! runtime.
//!
//! Semantics and record formats follow Apache Kafka 4.3 (the classic part of
//! `GroupMetadataManager`, `ClassicGroup`, `OffsetMetadataManager`; KIP-62, 211, 345, 394, 814).

mod appends;
mod commit;
mod coordinator;
mod delete;
mod describe;
mod error;
mod expiry;
mod fetch;
mod group;
mod join;
mod load;
mod machine;
mod member;
mod membership;
mod offsets;
mod pending_offsets;
mod protocols;
mod rebalance;
pub mod record;
mod request;
mod response;
mod settings;
mod static_member;
mod subscription;
mod sync;
mod timer;
mod topic_index;
mod transactional;

pub use coordinator::{GroupCoordinator, Stats};
pub use coordinator_core::{
    Append, AppendFailure, Clock, Record, RecordError, RequestToken, Ticket, partition_of,
};
pub use error::GroupError;
pub use group::GroupState;
pub use machine::{Call, CallResult, Effects, Event};
pub use offsets::CommittedOffset;
pub use request::*;
pub use response::*;
pub use settings::Settings;
pub use transactional::TransactionRef;
