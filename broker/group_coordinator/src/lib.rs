//! The group coordinator as a pure state machine: classic groups, consumer, share and streams
//! groups (in `modern`), and committed offsets.
//!
//! There is one [`GroupCoordinator`] per `__consumer_offsets` partition, on the shard that leads
//! the partition. It implements [`coordinator_core::StateMachine`], which has the contract with the
//! runtime.
//!
//! Semantics and record formats follow Apache Kafka 4.3 (`GroupMetadataManager`, `ClassicGroup`,
//! `OffsetMetadataManager`; KIP-62, 211, 345, 394, 814, 848, 932, 1071).

mod appends;
mod assignor;
mod commit;
mod coordinator;
mod delete;
mod describe;
mod error;
mod expiry;
mod fetch;
mod group;
mod holdings;
mod join;
mod load;
mod machine;
mod member;
mod membership;
mod modern;
mod notices;
mod offsets;
mod pending_offsets;
mod protocols;
mod rebalance;
pub mod record;
mod replacement;
mod request;
mod response;
mod settings;
mod static_member;
mod subscription;
mod summary;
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
pub use modern::*;
pub use notices::{GroupChange, Notice, Trigger};
pub use offsets::CommittedOffset;
pub use request::*;
pub use response::*;
pub use settings::{ProtocolSettings, Settings};
pub use summary::GroupSummary;
pub use transactional::TransactionRef;
