//! The protocol's primitive types: a bounds-checked cursor for reading, and writers for a growable
//! buffer.
//!
//! Reading follows Kafka's generated readers: any negative length is null, a string has at most
//! 32,767 bytes, and a varint at most five (excess bits are dropped). Reading never allocates.

pub mod frame;

mod budget;
mod error;
mod reader;
mod writer;

pub use budget::PartitionBudget;
pub use error::WireError;
pub use reader::{Reader, STRING_BYTES_MAX};
pub use writer::{CAPACITY_GUESS_MAX, WriteWire, uvarint_len};
