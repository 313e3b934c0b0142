//! The node's memory budget: its size, its division into shares, and their use.

mod budget;
mod host;
mod share;

pub use budget::{MemoryBudget, MemoryReservation};
pub use host::{BudgetSource, HostMemory};
pub use share::MemoryShare;
