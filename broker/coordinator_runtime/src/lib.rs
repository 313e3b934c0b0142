//! Runs coordinators: placement, loading, log writes, timers, outbound calls and request routing.
//!
//! Every shard has one [`CoordinatorRuntime`] per type of [`Coordinator`]. A coordinator's state
//! machine lives on the shard that leads its partition of the type's internal topic, and the
//! runtime performs its effects. `groups` and `transactions` each connect one state machine; the
//! other modules are generic.
//!
//! Source: Kafka's `CoordinatorRuntime` and `GroupCoordinatorService`.
#![forbid(unsafe_code)]

mod commit_deadlines;
mod coordinator;
mod coordinator_runtime;
mod coordinator_shard;
mod group_log;
mod groups;
mod image_metadata;
mod internal_topic;
mod load;
mod log_writer;
mod outbox;
mod replay;
mod share_state;
mod topic_replication;
mod transactions;

pub use crate::coordinator::{CallContext, Coordinator, RuntimeError, TopicSettings};
pub use coordinator_runtime::CoordinatorRuntime;
pub use groups::{GroupShard, OFFSETS_TOPIC};
pub use share_state::{SHARE_STATE_TOPIC, ShareStateShard};
pub use topic_replication::run_topic_replication_loop;
pub use transactions::{
    MarkerError, TRANSACTIONS_TOPIC, TransactionShard, start_transactions, verify_partitions,
    write_local_markers,
};
