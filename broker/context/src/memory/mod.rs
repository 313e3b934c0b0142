//! The node's memory budget: its size, its division into shares, and their use.

mod budget;
mod host;
mod limits;
mod share;

pub use budget::{MemoryBudget, MemoryReservation};
pub use host::{BudgetSource, HostMemory};
pub use limits::{PARTITION_BYTES, PRODUCER_STATE_BYTES, SHARD_BYTES_MIN, TELEMETRY_SERIES_BYTES};
pub use server::CONNECTION_BYTES;
pub use share::MemoryShare;
