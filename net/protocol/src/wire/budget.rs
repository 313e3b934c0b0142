//! Limits the number of partitions in one request.

use super::WireError;

/// The remaining partition budget of a request, shared by all its lists. Every topic costs at least
/// one, so topics without partitions are limited too.
#[derive(Debug)]
pub struct PartitionBudget {
    left: usize,
    max: usize,
}

impl PartitionBudget {
    pub fn new(max: usize) -> Self {
        Self { left: max, max }
    }

    /// Charges one topic's partitions to the budget.
    pub fn take(&mut self, partitions: u32) -> Result<(), WireError> {
        let left = self.left.checked_sub(partitions.max(1) as usize);
        self.left = left.ok_or(WireError::TooManyPartitions { max: self.max })?;
        Ok(())
    }
}
