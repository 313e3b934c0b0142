//! A partition on the shard that owns it: offsets, producer state, tail cache, waiters.
//!
//! Owned by the shard that hosts the partition's Raft group. All state changes are synchronous.

mod admission;
mod fences;
mod partition_state;
mod producer;
mod producer_budget;
mod producer_state;
mod remote_offsets;
mod tail_cache;
mod transactions;
mod waiters;

pub use admission::{BatchSource, TxnGuard};
pub use partition_state::{AppendOutcome, PartitionState, ReadStart, StoredLog};
pub use producer::{ActiveProducer, SequenceError};
pub use producer_budget::ProducerBudget;
pub use producer_state::{MissingBatch, ProducerCounts, ProducerStates};
pub use tail_cache::cached_bytes;
pub use waiters::{FetchSignal, ProduceJoin, ProduceTicket};
