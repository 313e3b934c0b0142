//! Wire format errors.

/// The reason why bytes could not be parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("unexpected end of input: {wanted} bytes needed at position {at}")]
    Eof { at: usize, wanted: usize },
    #[error("varint at position {at} is too long")]
    Varint { at: usize },
    #[error("null in a non-nullable field at position {at}")]
    Null { at: usize },
    #[error("string of {len} bytes at position {at} is too long")]
    StringLength { at: usize, len: usize },
    #[error("array at position {at} declares {count} elements, but only {left} bytes remain")]
    ArrayLength { at: usize, count: usize, left: usize },
    #[error("more than {max} partitions in one request")]
    TooManyPartitions { max: usize },
}
