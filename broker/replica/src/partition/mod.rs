//! A partition on the shard that owns it: offsets, producer state, tail cache, waiters.
//!
//! Owned by the shard that hosts the partition's Raft group. All state changes are synchronous.

mod partition_state;
mod producer_budget;
mod producer_state;
mod tail_cache;
mod waiters;

pub use partition_state::{AppendOutcome, PartitionState, ReadStart, StoredLog};
pub use producer_budget::ProducerBudget;
pub use producer_state::{ActiveProducer, MissingBatch, ProducerStates, SequenceError};
pub use waiters::{FetchSignal, ProduceJoin, ProduceTicket};
