//! One replica of a partition as a pure state machine: offsets, lifecycle, producers, transactions
//! and the tail cache.
//!
//! No I/O, clock or waker. The shard that hosts the partition's Raft group reports each event to
//! [`PartitionState`], with the time if it matters, and performs the effects that it returns.
#![forbid(unsafe_code)]

mod admission;
mod claim;
mod cold_log;
mod fences;
mod lifecycle;
mod partition_state;
mod producer;
mod producer_budget;
mod producer_state;
mod purge;
mod stored_log;
mod tail_cache;
mod transactions;
mod wake;

pub use admission::{BatchSource, TxnGuard};
pub use claim::{Claim, ClaimState, Holder};
pub use cold_log::{ColdLog, DecodeColdLog};
pub use partition_state::{AppendOutcome, PartitionState, ReadStart};
pub use producer::{ActiveProducer, BatchSequence, SequenceError};
pub use producer_budget::ProducerBudget;
pub use producer_state::{Eviction, MissingBatch, ProducerCounts, ProducerStates};
pub use purge::{Hold, PeerCompaction, Preceding, Purge, SourceOffsets, StoredPurge};
pub use stored_log::StoredLog;
pub use tail_cache::{TailBatch, TailCache, cached_bytes};
pub use transactions::Transactions;
pub use wake::Wake;
