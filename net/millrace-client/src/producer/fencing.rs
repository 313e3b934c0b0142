//! Whether a producer has fenced the other producers with its transactional id.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fencing {
    /// The producer fences no other until it takes over.
    Standby,
    /// An earlier producer may still commit.
    Pending,
    Done,
    /// The producer has stopped for good. It `is_fenced` if a later producer has taken over.
    Failed {
        is_fenced: bool,
    },
}

impl Fencing {
    /// Whether the producer has yet to fence its predecessor.
    pub fn is_outstanding(self) -> bool {
        matches!(self, Fencing::Standby | Fencing::Pending)
    }
}
