//! The records of `__consumer_offsets`, byte for byte as Apache Kafka 4.3 writes them.
//!
//! A key is an `i16` type followed by plain fields: types 0 and 1 identify a committed offset, type
//! 2 a group. A value is an `i16` version followed by fields. Offset values are written as version
//! 4 (flexible, topic id as tag 0), or version 1 if the client set a retention time; group values
//! as version 3. Every version that Kafka has written (0-4) can be read. The other group types have
//! their records in `modern`. Unknown key types are skipped.

mod flexible;
mod group_metadata;
mod key;
mod modern;
mod offset_commit;
mod writer;

pub(crate) use coordinator_core::fields::FieldReader;
pub use group_metadata::{GroupValue, MemberValue};
pub use key::RecordKey;
pub use modern::ModernRecord;
pub use offset_commit::OffsetValue;
pub(crate) use writer::RecordWriter;
