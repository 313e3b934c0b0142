//! The two ways in which a record's value gets into its batch.

use record::{BuildError, NextRecord};

pub(super) trait Value {
    /// The value's length, or `None` if it is null.
    fn bytes(&self) -> Option<usize>;

    fn push(self, record: NextRecord<'_>) -> Result<(), BuildError>;
}

impl Value for Option<&[u8]> {
    #[inline(always)]
    fn bytes(&self) -> Option<usize> {
        self.map(<[u8]>::len)
    }

    #[inline(always)]
    fn push(self, record: NextRecord<'_>) -> Result<(), BuildError> {
        record.push(self.unwrap_or_default())
    }
}

/// A value that the application writes into the batch.
pub(super) struct InPlace<F> {
    pub bytes: usize,
    pub write: F,
}

impl<F: FnOnce(&mut [u8])> Value for InPlace<F> {
    #[inline(always)]
    fn bytes(&self) -> Option<usize> {
        Some(self.bytes)
    }

    #[inline(always)]
    fn push(self, record: NextRecord<'_>) -> Result<(), BuildError> {
        record.push_in_place(self.write)
    }
}
