//! How a producer stands to the others with its transactional id.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fencing {
    /// It leaves the current one alone.
    Standby,
    /// An earlier one may still commit.
    Pending,
    Done,
    /// A later one has taken over.
    Fenced,
}

impl Fencing {
    pub fn has_ended(self) -> bool {
        matches!(self, Fencing::Done | Fencing::Fenced)
    }
}
