//! What the registry may take of the node's memory.
//!
//! It has no share of the budget, because most nodes never use it. Its parts come from the quarter
//! by which resident memory may exceed the budget.

const MIB: usize = 1 << 20;

/// The limits that follow from the memory budget.
#[derive(Clone, Copy)]
pub(crate) struct Capacity {
    /// All schema workers together.
    pub worker_bytes: usize,
    /// The state. A node that leads `_schemas` has a second copy to validate ids.
    pub state_bytes: usize,
    /// One response that lists schemas.
    pub listing_bytes: usize,
}

impl Capacity {
    pub(crate) fn of(budget_bytes: usize) -> Capacity {
        let state_bytes = (budget_bytes / 32).max(8 * MIB);
        Capacity {
            worker_bytes: (budget_bytes / 8).clamp(48 * MIB, 2048 * MIB),
            state_bytes,
            listing_bytes: state_bytes.min(128 * MIB),
        }
    }
}
